// Package chaos tests clusters of real processes under failures. The tests kill, pause, restart and
// replace members, cut the links between them and fill their disks, while clients use the standard
// client library. They record all requests and answers in a history. The checkers of the simulator
// check it (sim/check).
//
// Tests can rely on these properties:
//
//	C1  Every link between two members goes through a proxy of the test. The proxy can hold back
//	    the data in one direction or both, like a network that loses all packets: connections stay
//	    open, but nothing arrives. In network namespaces, the kernel does the same with blackhole
//	    routes and disabled interfaces. The proxy of a killed member refuses connections.
//	C2  The history has every request of every client. Its moments come from a single counter,
//	    which is read before a request is sent and after its answer has arrived.
//	C3  A failing test writes its history to a file and logs the path.
//
// "make test" and "make integration" run the short form. "make chaos" kills leaders for a configurable time.
package chaos
