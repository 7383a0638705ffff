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
//	A2  Small, costly and counted writes have a lane each, so no kind waits for a turn behind another.
//	A3  In a lane, half of the work goes to the connections with the least recent work. Their writes keep their order.
//	A4  The other half goes to the oldest writes, and no write waits while its lane has room.
//	A5  The small writes of all members together stay within the tightest Room, but for one write of each member.
//	A6  No connection takes more of a Room than it leaves. The last quarter is only for small overwrites.
//	A7  Kubernetes can begin a compaction even if no Room is left.
//	A8  A scan leaves the costly lane only if its ranges hold little, with the puts of admitted writes that scan.
//
// Use:
//
//	if queue.Add(&ticket, demand, size, now) { propose it }
//	for t := queue.Next(now); t != nil; t = queue.Next(now) { propose t.Owner }
//	for c := queue.NextCount(); c != nil; c = queue.NextCount() { c.Run(size); propose queue.Counted(c, now), if any }
//	queue.Applied(&ticket, took, committed, now) // if it was applied
//	queue.Remove(&ticket)                        // in any case
package admission
