//go:build !linux

package hardware

import "time"

var syncCalls []uint32

// Init has nothing to prepare on this system.
func Init() {}

// HoldCalls needs Linux.
func HoldCalls([]uint32, func(Call)) error { return ErrUnavailable }

// Remount needs Linux.
func (*Disk) Remount() error { return ErrUnavailable }

// Sync needs Linux.
func (*Disk) Sync() error { return ErrUnavailable }

// Enter needs Linux.
func (*Host) Enter() error { return ErrUnavailable }

// Do needs Linux.
func (*Host) Do(func() error) error { return ErrUnavailable }

func (*Disk) create() error { return ErrUnavailable }
func (*Disk) detach() error { return ErrUnavailable }
func (*Host) create() error { return ErrUnavailable }

// SleepUntil waits until t.
func SleepUntil(t time.Time) { time.Sleep(time.Until(t)) }
