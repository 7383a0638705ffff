package wal

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/ident"
)

// TestDeletedSegmentIsMissedAfterAPowerCut deletes the newest segment, which has a synced entry, and drops all that is
// not synced. The log must be refused, however full the segment before it was, and also if marks have filled that.
func TestDeletedSegmentIsMissedAfterAPowerCut(t *testing.T) {
	segmentBytes := int(smallLog.SegmentBytes)
	for _, idle := range []bool{false, true} {
		for size := segmentBytes - headerSize - 200; size < segmentBytes; size += recordAlign {
			fs := vfs.NewCrashableMem()
			l := newLog(t, fs, smallLog)
			must(t, l.Append(entriesOf(1, 1, 1, size), hard(1, 0, 0)))
			must(t, l.Sync())
			if idle {
				must(t, l.Mark())
			}
			must(t, l.Append(entriesOf(2, 2, 1, 300), nil))
			must(t, l.Sync())

			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			must(t, fs.Remove(l.tail.path))
			_, err := Open(fs, testDir, testID, Witness{}, smallLog)
			if _, refused := errors.AsType[*Corruption](err); !refused {
				t.Errorf("after an entry of %d bytes, idle: %v: got %v, want a corruption", size, idle, err)
			}
		}
	}
}

// TestOpenWritesAMissingSeal crashes before each file operation of a roll. The log then takes an entry, and loses the
// segment that has it.
func TestOpenWritesAMissingSeal(t *testing.T) {
	disk, rolling := vfs.NewCrashableMem(), false
	var crashed []*vfs.MemFS
	l := newLog(t, errorfs.Wrap(disk, errorfs.InjectorFunc(func(errorfs.Op) error {
		if rolling {
			crashed = append(crashed, disk.CrashClone(vfs.CrashCloneCfg{}))
		}
		return nil
	})), smallLog)
	overHalf := int(smallLog.SegmentBytes-headerSize) * 2 / 3
	must(t, l.Append(entriesOf(1, 1, 1, overHalf), hard(1, 0, 0)))
	must(t, l.Sync())
	rolling = true
	must(t, l.Append(entriesOf(2, 2, 1, overHalf), nil))

	for step, fs := range crashed {
		l := open(t, fs, ident.Position{}, smallLog)
		must(t, l.Append(entriesOf(2, 2, 1, overHalf), nil))
		must(t, l.Sync())

		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		must(t, fs.Remove(l.tail.path))
		_, err := Open(fs, testDir, testID, Witness{}, smallLog)
		if _, refused := errors.AsType[*Corruption](err); !refused {
			t.Errorf("after a crash at step %d of %d: got %v, want a corruption", step, len(crashed), err)
		}
	}
}

// replacingLog returns a log whose last segment was begun for entries that replace others. These are not synced.
func replacingLog(t *testing.T, fs vfs.FS) *Log {
	t.Helper()
	l := newLog(t, fs, smallLog)
	must(t, l.Append(entriesOf(1, 10, 1, 300), hard(1, 0, 5)))
	must(t, l.Append(entriesOf(6, 9, 2, 300), nil))
	if l.tail.start.Index != 5 {
		t.Fatalf("the last segment starts after entry %d", l.tail.start.Index)
	}
	return l
}

func TestDeletedReplacementIsMissed(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := replacingLog(t, fs)
	must(t, l.Sync())
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, fs.Remove(l.tail.path))
	_, err := Open(fs, testDir, testID, Witness{}, smallLog)
	if _, refused := errors.AsType[*Corruption](err); !refused {
		t.Errorf("got %v, want a corruption", err)
	}
}

// A segment that loses all of its replacing entries after their sync is damaged. A cut makes the log usable again.
func TestEmptiedReplacementIsRefused(t *testing.T) {
	fs := vfs.NewMem()
	l := replacingLog(t, fs)
	must(t, l.Sync())
	must(t, fill(l.tail.file, headerSize, l.tail.size))
	_, err := Open(fs, testDir, testID, Witness{}, smallLog)
	if _, refused := errors.AsType[*Corruption](err); !refused {
		t.Fatalf("got %v, want a corruption", err)
	}
	loss, err := PlanCut(fs, testDir)
	must(t, err)
	must(t, Cut(fs, testDir, loss))
	sameEntries(t, all(t, open(t, fs, ident.Position{}, smallLog)), entriesOf(1, 10, 1, 300))
}

// Releases up to 0.5.0 remove a segment that has lost all of its replacing entries, even behind a seal. So no power cut
// may leave a seal before such a segment: neither in the first sync, nor in a start that follows a kill.
func TestNoSealBeforeAVoidSegment(t *testing.T) {
	for _, killed := range []bool{false, true} {
		disk, recording := vfs.NewCrashableMem(), false
		var crashed []*vfs.MemFS
		recorded := errorfs.Wrap(disk, errorfs.InjectorFunc(func(errorfs.Op) error {
			if recording {
				crashed = append(crashed, disk.CrashClone(vfs.CrashCloneCfg{}))
			}
			return nil
		}))
		l := replacingLog(t, recorded)
		recording = true
		if killed {
			open(t, recorded, ident.Position{}, smallLog)
		} else {
			must(t, l.Sync())
		}
		recording = false

		void := 0
		for step, fs := range crashed {
			if open(t, fs.CrashClone(vfs.CrashCloneCfg{}), ident.Position{}, smallLog).LastIndex() == l.LastIndex() {
				continue // the replacing entries are durable
			}
			void++
			must(t, fs.Remove(l.tail.path))
			if _, err := Open(fs, testDir, testID, Witness{}, smallLog); err != nil {
				t.Errorf("killed: %v, power cut at step %d: %v", killed, step, err)
			}
		}
		if void == 0 {
			t.Errorf("killed: %v: no power cut has lost the replacing entries", killed)
		}
	}
}

// Open removes a segment that has lost all of its replacing entries. No crash meanwhile makes it look deleted.
func TestCrashWhileAVoidSegmentIsRemoved(t *testing.T) {
	disk := vfs.NewCrashableMem()
	replacingLog(t, disk)
	disk = disk.CrashClone(vfs.CrashCloneCfg{})
	var crashed []*vfs.MemFS
	r := rand.New(rand.NewPCG(1, 1))
	open(t, errorfs.Wrap(disk, errorfs.InjectorFunc(func(errorfs.Op) error {
		for _, kept := range []int{0, 50, 100} {
			crashed = append(crashed, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: r}))
		}
		return nil
	})), ident.Position{}, smallLog)
	for _, fs := range crashed {
		sameEntries(t, all(t, open(t, fs, ident.Position{}, smallLog)), entriesOf(1, 10, 1, 300))
	}
}
