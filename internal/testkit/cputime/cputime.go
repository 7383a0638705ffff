// Package cputime measures work by the processor time of the process. Unlike the wall clock, that does
// not grow on a busy machine. It tells linear from quadratic work; times are judged in bench.
package cputime

import (
	"syscall"
	"time"
)

// Of returns the processor time that the process uses while do runs. The test must not be parallel.
func Of(do func()) time.Duration {
	before := used()
	do()
	return used() - before
}

func used() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
