// Package sim runs whole clusters in one process, from one seed. The members are real ones (package
// wiring, with the API's handlers but without sockets). Networks, disks and clocks are simulated,
// under testing/synctest. Clients of all kinds send requests while the faults of the seed happen.
// Then all faults end, and package check judges what was observed.
//
// Invariants:
//
//	Z1  One event happens at a time: a message arrives, a sync completes, a timer fires, a fault
//	    begins. The next event happens when every goroutine of every member is blocked. So the
//	    seed decides the order of all events that members can notice.
//	Z2  Each place that needs random numbers (a link of the network, a file of a disk, a client)
//	    has its own generator. So its numbers do not depend on the order of goroutines elsewhere.
//	Z3  A life that has ended has no effects any more, on the disk, by messages or by answers.
//	Z4  Each run ends with all faults healed, progress observed and every member read.
//	Z5  While one member or link has a fault that lasts, no other member turns clients away. From 3 s
//	    after its beginning, each write at a member that accepts clients is done within 2 s.
//
// The same seed always gives the same plan of faults. It gives the same trace only most of the time,
// because it does not decide the following:
//
//   - Between two events, Go's scheduler orders the goroutines of a member. With one processor,
//     and without garbage collection in between, the order is the same in each run, unless a busy
//     machine makes the scheduler preempt a goroutine.
//   - select takes any of several ready channels. Most differences came from watch streams, so
//     they check for their progress tick first.
//   - The storage engine numbers its files in the order in which its goroutines ask.
//   - Random numbers of the members (boot numbers, Raft's election timeouts, tokens) come from one
//     seeded source, in the order in which goroutines ask.
//   - Raft, the engine and the members iterate over some maps in random order, where the order
//     should not matter. A trace that differs shows where it does.
//
// Use: Seed runs the world of a seed. Run creates a world for a script, such as a named special
// case.
package sim
