//go:build !linux

package leases

// jobProcesses finds further processes only on Linux.
func jobProcesses(known []int, _ string) []int { return known }
