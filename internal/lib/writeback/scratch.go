package writeback

import (
	"cmp"
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/throttle"
)

const (
	// scratchAge is how long temporary files stay in memory only. By default, Linux writes them after 30 s.
	scratchAge = 10 * time.Second
	// scratchInterval is how often their directory is listed.
	scratchInterval = 250 * time.Millisecond
)

// Scratch watches a directory of temporary files, which nobody syncs. Most are deleted before they reach the disk.
// If they get old or large, the kernel would soon write them all at once. Scratch then sends them through the queue.
type Scratch struct {
	queue *Queue
	fs    vfs.FS
	sent  map[string]int64 // by path

	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

// WatchScratch watches the files below dir, which need not exist yet, until Stop. Up to memoryBytes may stay in memory.
func (q *Queue) WatchScratch(fs vfs.FS, dir string, memoryBytes int64) *Scratch {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Scratch{queue: q, fs: fs, sent: map[string]int64{}, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		s.err = s.run(ctx, dir, memoryBytes)
	}()
	return s
}

// Stop ends the watch. After an error, what was read from the files may be wrong. It may be called again.
func (s *Scratch) Stop() error {
	s.cancel()
	<-s.done
	return s.err
}

func (s *Scratch) run(ctx context.Context, dir string, memoryBytes int64) error {
	for began := time.Now(); throttle.Sleep(ctx, scratchInterval); {
		sizes := map[string]int64{}
		if total := s.list(dir, sizes); total <= memoryBytes && time.Since(began) < scratchAge {
			continue
		}
		for path, size := range sizes {
			if err := s.send(ctx, path, size); err != nil {
				return err
			}
		}
	}
	return nil
}

// list adds the files below dir to sizes, and returns their sum. Their owner may delete them at any time, so whatever
// cannot be read is left to the kernel.
func (s *Scratch) list(dir string, sizes map[string]int64) (total int64) {
	names, _ := s.fs.List(dir)
	for _, name := range names {
		path := s.fs.PathJoin(dir, name)
		if info, err := s.fs.Stat(path); err == nil && info.IsDir() {
			total += s.list(path, sizes)
		} else if err == nil {
			sizes[path] = info.Size()
			total += info.Size()
		}
	}
	return total
}

// send writes back what a file has gained since the last time.
func (s *Scratch) send(ctx context.Context, path string, size int64) error {
	if size-s.sent[path] < minPiece {
		return nil
	}
	f, err := s.fs.Open(path)
	if err != nil {
		return nil // as in list
	}
	out := stream{queue: s.queue, name: path, fd: f.Fd(), size: s.sent[path], sent: s.sent[path]}
	for out.size < size && err == nil && ctx.Err() == nil { // in steps, so that Stop need not wait for the whole file
		err = out.grow(min(out.size+minPiece, size))
	}
	s.sent[path] = out.sent
	return cmp.Or(out.wait(), f.Close())
}
