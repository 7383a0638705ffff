// Package proposal holds the commands of one member from the call to the answer.
//
// A command waits in the Queue, is bound to a term when the node's loop takes it, and leaves with its reply or an
// error. A client's write first waits for its turn, which package admission decides. The queue has no clock, and
// learns the rest about its member through the functions of QueueConfig.
//
// Invariants:
//
//	Q1  A bound command waits again only if it is certain that it was not appended. It then has a new sequence, so a
//	    late reply or refusal cannot match it. This keeps node.N1.
//	Q2  Each caller is answered once. After Close every caller has its answer (node.N5).
//	Q3  Waiting and bound commands count against the bounds. Internal commands have a reserve, and renewals of leases
//	    have a bound of their own.
//
// Use: callers use Propose and Wait. The loop uses Admit and Take, reports refusals with Requeue and Fail, and calls
// TickTurns and Expire with each tick. The applier uses Deliver and RetryBeforeTerm.
package proposal
