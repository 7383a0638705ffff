//go:build !linux

package leases

import "os"

// A family finds the processes of a job. It finds further ones only on Linux.
type family struct{ marker string }

func (*family) find(child *os.Process) []int {
	if child == nil {
		return nil
	}
	return []int{child.Pid}
}
