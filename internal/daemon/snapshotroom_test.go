package daemon

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/space"
)

// diskWithFree reports a fixed amount of free space.
type diskWithFree struct {
	vfs.FS
	free int64
}

func (d diskWithFree) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(d.free), TotalBytes: 1 << 30}, nil
}

// A snapshot's file is refused exactly if the disk would then be within a quarter of the reserve of refusing writes.
// The warning names exactly what the check lacks.
func TestRoomOfASnapshot(t *testing.T) {
	const reserve = 800
	verdictAt := func(free int64) space.Verdict {
		return space.Decide(&space.Facts{Disk: &space.Disk{
			Known: true, Free: free, Reserve: reserve, Deletion: 500, Counted: true, Covered: true,
			MergeRoom: 300, HadMergeRoom: true,
		}})
	}
	for free := int64(0); free < 10*reserve; free += 50 {
		place := func(free int64) scratchPlace {
			verdict := func() space.Verdict { return verdictAt(free) }
			return scratchPlace{
				fs: diskWithFree{vfs.NewMem(), free}, dir: "data/scratch", used: new(atomic.Int64),
				verdict: verdict, reserve: reserve,
			}
		}
		for file := int64(50); file < 8*reserve; file += 50 {
			harms := verdictAt(free - file - reserve/4).DiskFull
			err, lacks := place(free).check(file, 0), place(free).lacks(file)
			if errors.Is(err, errNoSpace) != harms || lacks > 0 != harms {
				t.Fatalf("a file of %d with %d free: %v, and it lacks %d", file, free, err, lacks)
			}
			// The first write of the file fails with the same figure.
			if first := place(free).check(1, file-1); first != nil && first.Error() != err.Error() {
				t.Fatalf("a file of %d with %d free: %v, but at its first byte: %v", file, free, err, first)
			}
			if err := place(free+lacks).check(file, 0); err != nil {
				t.Fatalf("a file of %d with %d free, and the %d that it lacked: %v", file, free, lacks, err)
			}
		}
	}
}

// The file of a snapshot costs no history, and no names that are kept for backups.
func TestSnapshotMakesNoShortage(t *testing.T) {
	disk := &space.Disk{Known: true, Free: 150, Reserve: 100}
	if !space.Decide(&space.Facts{Disk: disk}).Short {
		t.Fatal("the disk is not short of space")
	}
	if disk.Temporary = 50; space.Decide(&space.Facts{Disk: disk}).Short {
		t.Error("the disk is short of the space that a snapshot has taken")
	}
}
