package wiring

import (
	"cmp"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/space"
	"holdfast/internal/config"
	"holdfast/internal/storage/store"
)

// fitDisk chooses how much disk space stays free and how large the member's files are, from the
// size of the disk. It runs at each start, so after the disk has grown, new files are larger.
func (m *Core) fitDisk() {
	var total uint64
	if usage, err := m.o.FS.GetDiskUsage(m.dir.Path()); err == nil {
		total = usage.TotalBytes
	}
	m.diskBytes = total
	m.o.Sizes.fit(config.DiskReserve(total))
	m.minFree = m.config.Reserve(total)
	if total > 0 && m.minFree >= total {
		m.o.Logger.Warn("--min-free-bytes is larger than the disk of the data directory: all writes that need space are refused; "+
			"lower it, or omit it for a default based on the disk size", zap.Uint64("min-free-bytes", m.minFree), zap.Uint64("disk-bytes", total))
	}
}

// DiskBytes returns the size of the data directory's disk at the start, or 0 if it is unknown.
func (m *Core) DiskBytes() uint64 { return m.diskBytes }

// mergePause is how long the store waits after it has given up a merge for lack of disk space.
const mergePause = time.Second

// postponeMerge delays the retry of a compaction that did not fit on the disk. It warns at most once a minute.
func (m *Core) postponeMerge(missing uint64, closing <-chan struct{}) {
	if now, last := time.Now().Unix(), m.postponed.Load(); now-last >= 60 && m.postponed.CompareAndSwap(last, now) {
		m.o.Logger.Warn("a merge of the store's tables needs more disk space and will be retried later: "+
			"free that space, or enlarge the disk", zap.Uint64("missing-bytes", missing))
	}
	select {
	case <-time.After(mergePause):
	case <-closing:
	}
}

// fit sets the sizes that are still 0, so that each part stays within its share of the reserve. Disks of 2 GiB or more
// get the largest files.
func (s *Sizes) fit(defaultReserve uint64) {
	reserve := int64(defaultReserve)
	memTable := space.Flushes.Of(reserve) / store.MaxMemTables
	s.SegmentBytes = cmp.Or(s.SegmentBytes, space.Segment.Of(reserve))
	s.MemTableBytes = cmp.Or(s.MemTableBytes, uint64(memTable))
	s.SpillBytes = cmp.Or(s.SpillBytes, int(memTable)) // a spilled batch is flushed like a memtable
	s.FlushLogBytes = cmp.Or(s.FlushLogBytes, space.UnflushedLog.Of(reserve))
	s.LevelBytes = cmp.Or(s.LevelBytes, reserve/4)   // see space.MergeReserves
	s.KeepLogBytes = cmp.Or(s.KeepLogBytes, reserve) // a full disk keeps only space.KeptLog of it
}
