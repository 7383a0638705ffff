package wiring

import (
	"testing"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/space"
	"holdfast/internal/config"
	"holdfast/internal/storage/store"
)

// All that a member may still write when it begins to refuse growth fits into the reserve at once.
func TestClaimsFitIntoTheReserve(t *testing.T) {
	for _, disk := range []uint64{64 << 20, 1e9, 1 << 40} {
		var s Sizes
		s.fit(config.DiskReserve(disk))
		reserve := int64(config.DiskReserve(disk))
		allowance := new(admission.DiskMeter).Measure(admission.DiskFacts{Reserve: reserve, Free: reserve})
		log := s.FlushLogBytes + space.KeptLog.Of(s.KeepLogBytes) + s.SegmentBytes
		if sum := log + store.MaxMemTables*int64(s.MemTableBytes) + allowance.Left; sum > reserve || sum < reserve-16 {
			t.Errorf("the claims on a reserve of %d bytes add up to %d", reserve, sum)
		}
		if largest := 11 * s.LevelBytes; space.MergeRoom(1<<50, reserve) < largest {
			t.Errorf("a merge of %d bytes does not fit into the room of a large store", largest)
		}
	}
}
