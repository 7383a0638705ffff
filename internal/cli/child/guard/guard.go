// Package guard is a small process between Holdfast and a user's command. It exists only on Linux.
//
// The guard is the command's parent, and inherits every process of the job whose parent ends. So the job is exactly
// its descendants, whatever they do with their environment or their session. It also outlives a SIGKILL of Holdfast,
// and then kills a tied job. Ctrl-Z does not reach it, so it keeps a deadline while Holdfast is paused. A process group
// for the job would be simpler, but only one group can read the terminal and get its Ctrl-C, and a daemon leaves its
// group.
//
// Use: start /proc/self/exe under the name Name, with the number of a socket as its argument. Send Orders, and read
// Reports, with gob. Any program that imports this package becomes the guard then, before main and before most other
// packages are initialized.
package guard

import (
	"syscall"
	"time"
)

// Name is the guard's name in the list of processes. It lacks the word holdfast, so that "pkill -9 holdfast" spares it.
const Name = "job-guard"

// A Command is what the guard starts. It gets the guard's standard files.
type Command struct {
	Path      string
	Args, Env []string
	Tied      bool // the job is killed if the socket closes before Leave
	Service   bool // what the command leaves behind still belongs to the job
}

// An Order has one of Start, Signal, Stop, Disown and Leave. Without any, it only replaces the Deadline.
type Order struct {
	Start  *Command       // answered by a report with Started or Errno; may be repeated after Errno
	Signal syscall.Signal // for the command, or after its end for the guard's other children
	Shared bool           // the command's first process group has got Signal already
	Stop   syscall.Signal // SIGTERM or SIGKILL, for all processes
	Disown bool           // daemons leave the job: the orphans in other sessions, and their descendants
	Leave  bool           // the guard exits, and the processes live on

	// Deadline is when the job is killed if Holdfast is paused, or zero for never. Start has one too. It is a time of
	// the wall clock, which the guard reads only on arrival, so a later step of that clock does no harm.
	Deadline time.Time
}

// A Report has one of Started, Errno, Ended, Empty, Overdue and Warning.
type Report struct {
	Started   int // the command's process id
	Errno     syscall.Errno
	Ended     bool
	Status    syscall.WaitStatus // with Ended
	Leftovers bool               // with Ended: other processes still run
	Empty     bool               // after Ended: no process is left, or after Stop none that the guard may stop
	Overdue   bool               // the deadline has passed, and the job is being killed
	Warning   string
}
