// Package apisim checks what the API server builds on top of keys. Its test runs whole members in virtual time, wired
// by package daemon as in the product: three or five voters, and sometimes a learner. They meet stalls, cuts, resets,
// handovers and restarts that a seed determines. Clients time out and retry at other members, as the manual advises.
// Some seeds have two observers, which clients use like voters, and whose roles change during the faults.
// The limit for spills is so small that the end of an ordinary lease spills.
//
// It checks:
//
//	A1  A lock or an election has at most one holder, who keeps its key. A retry whose lease lives does not lose.
//	A2  A waiter gets a lock that nobody else holds or has asked for.
//	A3  A lease lives for its TTL from the request. It also does from the response, unless a fault follows at once.
//	    The TTL of an interim response always counts from that response.
//	A4  An acknowledged change of permissions holds at every member, for writes and linearizable reads.
//	A5  Every snapshot, backup and response with several keys is the state of one moment.
//	A6  Every abandoned lease ends, also if its stream stays open.
//	A7  While disks stall and the leader stays, a keep-alive stream stays open, and a session gets responses in time.
//
// It also checks that a watch can resume after any header (watch.W8), and that no member diverges (replica.R6).
//
// A seed gives the same faults and choices of the clients, but does not decide the order of goroutines.
package apisim
