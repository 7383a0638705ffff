package wiring

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
)

// After a reboot the page cache is empty. Requests would fill it one block at a time, each with a seek, and writes
// wait for each other's reads. Reading whole files in order is about a hundred times as fast on a hard disk.

const (
	preloadMemoryShare = 4       // the files may take a quarter of the member's memory
	maxPreloadBytes    = 8 << 30 // also if the memory is unknown
	preloadStep        = 1 << 20

	replayCheckInterval = 50 * time.Millisecond
)

// preload reads up to limit bytes of the store in dir into the page cache. It ignores errors: a merge may remove any
// file meanwhile, and whoever needs a damaged block reports it.
func preload(ctx context.Context, fs vfs.FS, dir string, limit int64, work *throttle.Work) {
	buffer := make([]byte, preloadStep)
	for _, name := range preloadOrder(fs, dir) {
		if limit <= 0 || ctx.Err() != nil {
			return
		}
		f, err := fs.Open(fs.PathJoin(dir, name))
		if err != nil {
			continue
		}
		for err == nil && limit > 0 && ctx.Err() == nil {
			var n int
			n, err = f.Read(buffer[:min(limit, preloadStep)])
			limit -= int64(n)
			work.Pause(ctx)
		}
		_ = f.Close()
	}
}

// preloadOrder returns the tables, which every request needs, and then the blob files. Newer files come first.
func preloadOrder(fs vfs.FS, dir string) (ordered []string) {
	names, _ := fs.List(dir)
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(b)-len(a), cmp.Compare(b, a)) }) // by number
	for _, suffix := range []string{".sst", ".blob"} {
		for _, name := range names {
			if strings.HasSuffix(name, suffix) {
				ordered = append(ordered, name)
			}
		}
	}
	return ordered
}

// startPreload begins to read the store in the background, if it is on a real disk. Call it before the node runs,
// which may replace the store.
func (m *Core) startPreload(ctx context.Context) {
	if !directory.OnDisk(m.o.FS) {
		return
	}
	dir, limit := m.dir.StoreDir(), min(m.config.MemoryShare(preloadMemoryShare), maxPreloadBytes)
	committed := ident.Index(m.log.HardState().GetCommit())
	m.fileTasks.Go(func() {
		m.awaitReplay(ctx, committed)
		preload(ctx, m.o.FS, dir, limit, m.debt.writers.Work(throttle.Preloading))
	})
}

// awaitReplay returns when the member has applied its log up to committed, or serves without that. After a crash,
// clients wait for that replay, so it gets the whole disk. The wait for a leader that follows leaves the disk idle.
func (m *Core) awaitReplay(ctx context.Context, committed ident.Index) {
	for m.node.Status().Applied < committed {
		select {
		case <-ctx.Done():
			return
		case <-m.node.Ready():
			return
		case <-time.After(replayCheckInterval):
		}
	}
}
