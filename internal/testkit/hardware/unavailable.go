//go:build !linux

package hardware

import "time"

// Init has nothing to prepare on this system.
func Init() {}

// Remount needs Linux.
func (*Disk) Remount() error { return ErrUnavailable }

// Sync needs Linux.
func (*Disk) Sync() error { return ErrUnavailable }

// Do needs Linux.
func (*Host) Do(func() error) error { return ErrUnavailable }

func (*Disk) create() error { return ErrUnavailable }
func (*Disk) detach() error { return ErrUnavailable }
func (*Host) create() error { return ErrUnavailable }

// SleepUntil waits until t.
func SleepUntil(t time.Time) { time.Sleep(time.Until(t)) }
