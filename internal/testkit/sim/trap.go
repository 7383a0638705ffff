package sim

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// trap ends a life just before an operation that changes the disk. It counts those of all lives that have it.
type trap struct {
	at       int64 // the number of that operation, from 1
	powerCut bool  // otherwise only the process ends

	off   atomic.Bool // later operations do not count
	count atomic.Int64
	left  atomic.Pointer[disk] // what the next life finds; nil before that operation
}

// fs returns the disk as the life uses it.
func (l *life) fs() vfs.FS {
	t := l.trap
	if t == nil {
		return l.disk
	}
	return errorfs.Wrap(l.disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if l.over() || t.off.Load() || op.Kind.ReadOrWrite() != errorfs.OpIsWrite || t.count.Add(1) != t.at {
			return nil
		}
		// The goroutine cannot wait for the driver, because it may hold the engine's locks. So it goes on with a disk
		// that nobody will see, in a life that sends nothing any more (Z3).
		l.state.Store(stopping)
		if t.powerCut {
			t.left.Store(l.disk.powerCut(l.host.w.rng("power " + l.host.name)))
		} else {
			t.left.Store(l.disk.handOver())
		}
		return nil
	}))
}

// endAtTrap ends a life that has reached the operation of its trap, and reports whether it has.
func (l *life) endAtTrap() bool {
	if l.trap == nil || l.trap.left.Load() == nil {
		return false
	}
	l.host.crash(l.trap.powerCut, "at an operation of its disk")
	l.host.disk, l.host.trap = l.trap.left.Load(), nil
	l.host.w.count("crashes at an operation of the disk")
	return true
}
