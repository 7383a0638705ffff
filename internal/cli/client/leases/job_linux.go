package leases

import (
	"os"
	"slices"

	"github.com/prometheus/procfs"
)

// A family finds the processes of a job. A process group for the job would be simpler, but only one group can read
// the terminal and get its Ctrl-C, and the caller's script or pipeline needs both too.
type family struct {
	marker string         // a variable that finds the processes whose parent has ended
	known  map[int]uint64 // those of the last search, with their start times, because ids are used again
}

// find returns the processes that still run: child unless it is nil, those that it has found before, those with the
// marker in their environment, and all their descendants.
func (f *family) find(child *os.Process) (found []int) {
	if child != nil {
		found = append(found, child.Pid)
	}
	if self, err := procfs.Self(); err != nil || self.PID != os.Getpid() {
		return found // /proc is missing, or has the numbers of another namespace
	}
	all, _ := procfs.AllProcs()
	children, started := map[int][]int{}, map[int]uint64{}
	for _, p := range all {
		stat, err := p.Stat()
		if err != nil || stat.State == "Z" {
			continue
		}
		started[p.PID] = stat.Starttime
		switch start, known := f.known[p.PID]; {
		case child != nil && p.PID == child.Pid:
		case known && start == stat.Starttime || f.isMarked(p):
			found = append(found, p.PID)
		default:
			children[stat.PPID] = append(children[stat.PPID], p.PID)
		}
	}
	f.known = map[int]uint64{}
	for i := 0; i < len(found); i++ {
		f.known[found[i]] = started[found[i]]
		found = append(found, children[found[i]]...)
	}
	return found
}

func (f *family) isMarked(p procfs.Proc) bool {
	environment, _ := p.Environ() // that of another user's process cannot be read
	return f.marker != "" && slices.Contains(environment, f.marker)
}
