package mvcc

import (
	"context"
	"runtime"
)

// scanSlots is a semaphore that limits how many large reads run at the same time. It leaves processors for applying
// entries and for the log when many clients list everything. Waiting reads enter in order of arrival.
//
// A read takes a slot once it has turned out to be large. After every slotSteps keys it gives up the slot and queues
// again, so that the largest reads do not block the others for long. In between it yields every yieldSteps keys. A read
// never waits for the budget of answers while it holds a slot.
type scanSlots chan struct{}

const (
	yieldSteps = 256
	freeSteps  = 1024    // a read of fewer keys needs no slot
	slotSteps  = 1 << 14 // most lists take a slot only once
)

// newScanSlots returns slots for half the processors.
func newScanSlots() scanSlots { return make(scanSlots, max(1, runtime.GOMAXPROCS(0)/2)) }

// AcquireScanSlot waits for a scan slot. It is for a caller whose work on a large answer goes on after the read. The
// caller must call release once, and before any long wait. The error is that of ctx.
func (s *Budgets) AcquireScanSlot(ctx context.Context) (release func(), err error) {
	// Only one such caller at a time queues with the scans. Otherwise a long scan would wait for
	// all of them after each release of its slot.
	select {
	case s.slotQueue <- struct{}{}:
		defer func() { <-s.slotQueue }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case s.scanSlots <- struct{}{}:
		return func() { <-s.scanSlots }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// scanThrottle is the state of one read in scanSlots. The zero value is for the applier, which neither
// waits nor yields.
type scanThrottle struct {
	slots     scanSlots
	steps     int
	free      int // steps that need no slot, if more than freeSteps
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

// pause yields the processor, or queues for a slot if the read is large and holds none.
func (v *scanThrottle) pause(ctx context.Context) error {
	if v.steps%slotSteps == 0 {
		v.release()
	}
	if v.holdsSlot || v.steps < max(freeSteps, v.free) {
		runtime.Gosched()
		return ctx.Err()
	}
	select {
	case v.slots <- struct{}{}:
		v.holdsSlot = true
		return ctx.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// release releases the slot, if the read holds one.
func (v *scanThrottle) release() {
	if v.holdsSlot {
		v.holdsSlot = false
		<-v.slots
	}
}
