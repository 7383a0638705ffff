//go:build !linux

package main

// exactTimers does nothing, because only Linux has late timers.
func exactTimers() (end func()) { return func() {} }
