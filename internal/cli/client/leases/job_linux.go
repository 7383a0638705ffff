package leases

import (
	"os"
	"slices"

	"github.com/prometheus/procfs"
)

// jobProcesses returns the known processes, those with variable in their environment, and all their descendants.
// The variable finds the processes whose parent has ended. A process group for the job would be simpler, but only one
// group can read the terminal and get its Ctrl-C, and the caller's script or pipeline needs both too.
func jobProcesses(known []int, variable string) []int {
	if self, err := procfs.Self(); err != nil || self.PID != os.Getpid() {
		return known // /proc is missing, or has the numbers of another namespace
	}
	all, _ := procfs.AllProcs()
	children := map[int][]int{}
	for _, p := range all {
		if environment, _ := p.Environ(); slices.Contains(environment, variable) {
			known = append(known, p.PID)
		} else if stat, err := p.Stat(); err == nil {
			children[stat.PPID] = append(children[stat.PPID], p.PID)
		}
	}
	for i := 0; i < len(known); i++ {
		known = append(known, children[known[i]]...)
	}
	return known
}
