package mvcc

import (
	"cmp"
	"context"
	"runtime"
)

// scanSlots is a semaphore that limits how many large reads run at the same time. It leaves processors for applying
// entries and for the log when many clients list everything. Waiting reads enter in order of arrival.
//
// A read takes a slot once it has turned out to be large. After every slotSteps keys it gives up the slot and queues
// again, so that the largest reads do not block the others for long. In between it yields every yieldSteps keys. A read
// never waits for the budget of answers while it holds a slot.
type scanSlots struct {
	taken chan struct{}
	// entry lets one new read at a time queue for a slot. So the reads that have begun, each of which holds a
	// block of the store in memory, are few, and they do not wait for all new ones after each release.
	entry chan struct{}
}

const (
	yieldSteps = 256
	freeSteps  = 1024    // a read of fewer keys needs no slot
	slotSteps  = 1 << 14 // most lists take a slot only once
)

func newScanSlots(n int) *scanSlots {
	return &scanSlots{taken: make(chan struct{}, n), entry: make(chan struct{}, 1)}
}

// full reports whether all slots are taken.
func (s *scanSlots) full() bool { return len(s.taken) == cap(s.taken) }

// occupy waits for a place in a semaphore. The error is that of ctx.
func occupy(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// scanThrottle is the state of one read in scanSlots. The zero value is for the applier, which neither
// waits nor yields.
type scanThrottle struct {
	slots     *scanSlots
	steps     int
	free      int  // steps that need no slot, if more than freeSteps
	entered   bool // it has had a slot
	holdsSlot bool
}

// step counts a key and waits or yields when it is time to. The error is the error of ctx.
func (v *scanThrottle) step(ctx context.Context) error {
	if v.steps++; v.steps%yieldSteps != 0 || v.slots == nil {
		return nil
	}
	return v.pause(ctx)
}

// stepBytes counts a step for each KiB of a row, so that a read of large values also yields.
func (v *scanThrottle) stepBytes(ctx context.Context, size int) error {
	for range size >> 10 {
		if err := v.step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// pause lets others run during a scan. A short read only yields the processor. A long one needs one of the slots that
// limit concurrent large reads, and queues for it again every slotSteps keys. The error is that of ctx.
func (v *scanThrottle) pause(ctx context.Context) error {
	if v.steps%slotSteps == 0 {
		v.release()
	}
	if v.holdsSlot || v.steps < max(freeSteps, v.free) {
		runtime.Gosched()
		return ctx.Err()
	}
	return cmp.Or(v.acquire(ctx), ctx.Err())
}

// acquire waits for one of the slots that limit concurrent large reads. New reads queue one at a time, so that those
// that have begun do not wait behind all of them. The error is that of ctx.
func (v *scanThrottle) acquire(ctx context.Context) error {
	if !v.entered {
		if err := occupy(ctx, v.slots.entry); err != nil {
			return err
		}
		defer func() { <-v.slots.entry }()
	}
	err := occupy(ctx, v.slots.taken)
	v.entered, v.holdsSlot = true, err == nil
	return err
}

// release releases the slot, if the read holds one.
func (v *scanThrottle) release() {
	if v.holdsSlot {
		v.holdsSlot = false
		<-v.slots.taken
	}
}
