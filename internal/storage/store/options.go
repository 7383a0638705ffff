package store

import (
	"cmp"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// FormatMajorVersion is the format of Pebble's own files. It is part of our format: it rises only together with
// FormatVersion, by a committed entry, once every member can read the new one (I5 in ARCHITECTURE.md).
const FormatMajorVersion = pebble.FormatValueSeparation

// The defaults of Options.
const (
	DefaultBlockCacheBytes = 64 << 20
	DefaultMemTableBytes   = 16 << 20 // the size at which applying is cheapest
	DefaultLevelBytes      = 64 << 20
	DefaultMaxOpenFiles    = 1000
)

// MaxMemTables is the number of memtables at which writes wait for a flush.
const MaxMemTables = 6

// Options configure an open store. The zero value of a field stands for its default. A callback must not call the store
// or block, because Pebble may hold its locks. Callbacks are meant to send on a channel that has space.
type Options struct {
	BlockCacheBytes int64  // size of the cache for blocks of tables
	MemTableBytes   uint64 // size at which a memtable is flushed; up to six may exist
	MaxOpenFiles    int    // maximum number of open table files

	// LevelBytes is the maximum size of the level into which level 0 is compacted, and of a table.
	// A compaction needs a few times as much free space.
	LevelBytes int64

	// ReserveBytes is the free disk space below which the owner refuses writes. The nearer the disk is to it, the less
	// garbage the store keeps. It counts as at least four times LevelBytes.
	ReserveBytes uint64

	// InlineVersions keeps the old versions of a key in the blocks of the keys, which makes lists
	// slower. Otherwise they get value blocks, and a merge holds those of a whole table in memory, in
	// buffers of their size before compression. That can be hundreds of megabytes.
	InlineVersions bool

	// ManualCompactions turns Pebble's automatic compactions off. Tables are then compacted only by
	// calls of Compact, and Pebble does no background work as long as no memtable is full.
	ManualCompactions bool
	// ManualReclaims, with ManualCompactions, lets Merge, FreeWaste, Tidy and SeparateStep work all the same. They
	// shrink no blob file, because only Pebble can begin that. The simulator uses it.
	ManualReclaims bool

	// SerialCompactions reports whether one compaction at a time is enough at the moment. If it is nil, there
	// may be two unless the disk is nearly full. With one at a time, even a compaction that only
	// drops whole tables waits for its turn.
	SerialCompactions func() bool

	// Postpone is called before the next merge writes, when one was given up for lack of disk space.
	// missing is how many more bytes must be free, so that the merge certainly fits.
	// Unlike the other callbacks it blocks: for a while, or until closing is closed. If it is nil,
	// merges are never given up, and one that fills the disk is a failure of the store.
	Postpone func(missing uint64, closing <-chan struct{})

	Logf      func(format string, args ...any) // receives Pebble's rare error messages; nil drops them
	OnFailure func(error)                      // called once, on failure; the member must stop
}

// merges returns how many of Pebble's compactions may run at a time, usually and at most.
func (o *Options) merges() (usual, most int) {
	if o.SerialCompactions != nil && o.SerialCompactions() {
		return 1, 1
	}
	return 1, 2
}

// blockBytes is the size of a block. With Pebble's header it takes 16 KiB of memory. Go would round a larger one up to 18.
const blockBytes = 16<<10 - 512

// Above l0Urgent sublevels in level 0, merges run without pauses. At l0StopWrites, writes wait until a merge has ended,
// which may take longer than their timeout. Sublevels count until their merge ends. If merges just keep up, as many new
// ones arrive meanwhile, so writes must go on up to twice that number.
const (
	l0Urgent     = 18
	l0StopWrites = 2 * l0Urgent
)

// pebbleOptions returns Pebble's settings for o, and sets up a, which receives Pebble's failures and limits its
// compactions (merges) by the free disk space. BenchmarkSettings compares block sizes and compressions. The first two
// levels compress only blob files and old versions, because their tables do not live long enough for more to pay.
func pebbleOptions(fs vfs.FS, o Options, a *monitor) *pebble.Options {
	o.BlockCacheBytes = cmp.Or(o.BlockCacheBytes, DefaultBlockCacheBytes)
	o.MemTableBytes = cmp.Or(o.MemTableBytes, DefaultMemTableBytes)
	o.LevelBytes = cmp.Or(o.LevelBytes, DefaultLevelBytes)
	o.MaxOpenFiles = cmp.Or(o.MaxOpenFiles, DefaultMaxOpenFiles)
	a.disk.fs, a.disk.levelBytes, a.disk.postpone = fs, uint64(o.LevelBytes), o.Postpone
	a.disk.reserveBytes = max(o.ReserveBytes, reserveLevels*a.disk.levelBytes)
	a.spans.disk, a.spans.bytes = &a.disk, uint64(o.LevelBytes)/2
	a.memTableBytes = o.MemTableBytes
	a.maxBlobDepth = max(o.MaxOpenFiles/2, minBlobDepth)
	p := &pebble.Options{
		FS:                          &guardedFS{fs, a},
		Comparer:                    Comparer,
		FormatMajorVersion:          FormatMajorVersion,
		DisableWAL:                  true,
		CacheSize:                   o.BlockCacheBytes + 2*int64(o.MemTableBytes), // Pebble deducts all memtables, and keeps two
		MemTableSize:                o.MemTableBytes,
		MemTableStopWritesThreshold: MaxMemTables,
		MaxOpenFiles:                o.MaxOpenFiles,
		L0CompactionThreshold:       12, // half as many flushes start a compaction
		L0CompactionFileThreshold:   500,
		L0StopWritesThreshold:       l0StopWrites,
		LBaseMaxBytes:               o.LevelBytes,
		MaxManifestFileSize:         manifestBytes(o.LevelBytes),
		BytesPerSync:                1 << 20,
		EventListener:               a.listener(),
		LoggerAndTracer:             &logger{monitor: a, logf: o.Logf},
		DisableAutomaticCompactions: o.ManualCompactions,
	}
	p.CompactionConcurrencyRange = func() (usual, most int) {
		if a.disk.oneMergeAtATime() {
			return 1, 1
		}
		return o.merges()
	}
	p.DisableTableStats = o.ManualCompactions
	if o.ManualCompactions {
		p.L0StopWritesThreshold = math.MaxInt32 // perhaps no call of Compact ever reduces them
	}
	// Pebble opens a table a second time, with vfs.SequentialReadsOption, for reads that are
	// announced as sequential. Only compactions announce them, so the file system can recognize and
	// delay their reads. Other reads may hold Pebble's locks and must never be delayed.
	p.Local.ReadaheadConfig = objstorageprovider.NewReadaheadConfig()
	p.Local.ReadaheadConfig.Set(objstorageprovider.FadviseSequential, objstorageprovider.SysReadahead)
	valuesOnly := *sstable.MinLZCompression
	valuesOnly.DataBlocks, valuesOnly.OtherBlocks = sstable.NoCompression.DataBlocks, sstable.NoCompression.OtherBlocks
	for i := range p.Levels {
		p.Levels[i] = pebble.LevelOptions{
			BlockSize:      blockBytes,
			IndexBlockSize: 64 << 10,
			FilterPolicy:   filterPolicy,
			FilterType:     pebble.TableFilter,
			Compression:    func() *sstable.CompressionProfile { return sstable.MinLZCompression },
		}
		if i < 2 {
			p.Levels[i].Compression = func() *sstable.CompressionProfile { return &valuesOnly }
		}
	}
	p.TargetFileSizes[0] = max(o.LevelBytes/16, 1)
	for i := 1; i < len(p.TargetFileSizes); i++ {
		p.TargetFileSizes[i] = min(2*p.TargetFileSizes[i-1], o.LevelBytes)
	}
	p.Experimental.SpanPolicyFunc = func(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
		policy := pebble.SpanPolicy{DisableValueSeparationBySuffix: o.InlineVersions}
		if a.rewriting.Load().inlines(start) {
			policy.ValueStoragePolicy = pebble.ValueStorageLowReadLatency
			policy.DisableValueSeparationBySuffix = true // value blocks would hold the large values in memory
		}
		return policy, a.tableEnd(start), nil
	}
	p.Experimental.ValueSeparationPolicy = a.blobPolicy
	return p
}
