//go:build !linux

package main

import "time"

// reexec does nothing, because the timer slack only exists on Linux.
func reexec(time.Duration, string) {}
