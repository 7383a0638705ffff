// Package admission decides which writes of clients enter the log, and when. A command in the log can be neither
// reordered nor cancelled. So the log's backlog is kept short, and all other writes wait before it (Queue). When
// space has run out, small writes go on within a bound (Allowance).
//
// The package has no goroutine, lock or clock. Package node owns its objects and passes the time to them.
// docs/dev/design/0020-admission.md gives the reasons for the rules.
//
// Invariants:
//
//	A1  A write is admitted only while the admitted, unfinished work of its lane is below the lane's window.
//	A2  Small writes and costly writes have a lane each, so neither kind waits for a turn behind the other.
//	A3  In a lane, the connection with the least recent work goes first. Its own writes keep their order.
//	A4  No write waits while its lane has room, and no connection waits for ever.
//	A5  The small writes of all members together stay within the tightest Room, but for one write of each member.
//	A6  No connection takes more of a Room than it leaves. The last quarter is only for small overwrites.
//	A7  Kubernetes can begin a compaction even if no Room is left.
//
// Use:
//
//	if queue.Add(&ticket, demand, size, now) { propose it }
//	for t := queue.Next(now); t != nil; t = queue.Next(now) { propose t.Owner }
//	queue.Applied(&ticket, took, committed, now) // if it was applied
//	queue.Remove(&ticket)                        // in any case
package admission
