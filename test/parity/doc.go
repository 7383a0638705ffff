// Package parity sends the same requests to an embedded etcd and to a Holdfast binary, and compares
// every answer field by field.
//
// Invariants:
//
//	P1  A request is sent as its generated message, without a client library that could refuse or
//	    change it.
//	P2  An answer consists of all its messages in order, its gRPC code and its exact text. All
//	    fields are compared, including unset and unknown ones, except those in ignored.go. The
//	    only accepted differences are those in known*.go, each with its reason.
//	P3  A run only depends on its seed and the number of operations. The same values lead to the
//	    same requests.
//	P4  After every request that may write, the keys of both sides are read and compared. After
//	    every request that may change leases or users, these are compared too.
//	P5  One watch of all keys is open during the whole run. It delivers the history. Before the
//	    next operation, every other watch must deliver exactly its part of the history in order,
//	    with the same events on both sides. How a server distributes events over responses is not
//	    compared, but it must follow the rules in watch_settle.go.
//	P6  Times are compared with the clock of the test, not between the sides.
//
// Generators produce the operations of a run. There is one for each service, with a list of its
// errors. The comparison does not depend on particular messages. TestParity describes how to start
// a run and how to repeat it.
//
// TestTokens is no such run. It compares the outcome of every method for tokens of each kind and age.
package parity
