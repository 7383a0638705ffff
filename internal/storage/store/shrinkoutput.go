package store

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/platform"
)

// shrinkCategory is Pebble's write category for the copy that replaces a blob file; see shrink.go.
const shrinkCategory = "pebble-blob-file-rewrite"

var errShrinkForbidden = errors.New("no blob file is to be shrunk now")

// shrinkOutput is such a copy. Pebble can be refused its creation. But it panics if the last write, the sync or the
// closing fails, and it would replace a good file by a bad one if these errors were hidden. So the disk space is
// reserved at the creation, and any later error is a failure of the store, after which Close does not return (S7).
type shrinkOutput struct {
	vfs.File
	name string
	fs   *guardedFS
	err  error // the first one; Pebble calls the methods one at a time
}

// createShrinkOutput creates the copy of the current shrinking, or returns ErrNoRoom if it might not fit.
func (g *guardedFS) createShrinkOutput(name string) (vfs.File, error) {
	work := g.monitor.shrinker.current()
	if work == nil {
		return nil, errShrinkForbidden
	}
	if err := cmp.Or(g.monitor.err(), work.prepare()); err != nil {
		return nil, err
	}
	if err := g.monitor.disk.roomFor(work.bytes); err != nil {
		return nil, err
	}
	f, err := g.FS.Create(name, MergeCategory) // it pauses for writers as a merge does
	if err != nil {
		return nil, asNoSpace(err)
	}
	output := &shrinkOutput{File: f, name: name, fs: g}
	// On a file system that cannot reserve space, the copy relies on the margin that roomFor has left.
	if err := asNoSpace(reserve(f, int64(work.bytes))); errors.Is(err, ErrNoRoom) {
		_ = f.Close() // it is empty
		output.remove()
		return nil, err
	}
	work.output.Store(output)
	return output, nil
}

// The pieces that reserve takes are multiples of leastPiece, and one part in pieceShare of what precedes them.
const (
	leastPiece = 64 << 10
	pieceShare = 32
)

// reserve preallocates this many bytes for an empty file that may stay much shorter. It takes them in pieces,
// because Btrfs makes an extent of each, and keeps a whole extent while any part of it is in use. So the truncation in
// Close frees all but the rest of one piece. The pieces grow, so that a large file has few.
func reserve(f vfs.File, bytes int64) error {
	for offset := int64(0); offset < bytes; {
		piece := min(max(offset/pieceShare/leastPiece, 1)*leastPiece, bytes-offset)
		if err := f.Preallocate(offset, piece); err != nil {
			return err
		}
		offset += piece
	}
	return nil
}

// remove removes the copy. If that fails, Pebble removes it at the next start, because the manifest does not list it.
func (o *shrinkOutput) remove() { _ = o.fs.Remove(o.name) }

// Write implements vfs.File. Like the syncs, it leaves its error to Close.
func (o *shrinkOutput) Write(p []byte) (int, error) {
	if o.err == nil {
		_, o.err = o.File.Write(p)
	}
	return len(p), nil
}

// SyncTo implements vfs.File.
func (o *shrinkOutput) SyncTo(length int64) (whole bool, _ error) {
	if o.err == nil {
		whole, o.err = o.File.SyncTo(length)
	}
	return whole, nil
}

// Sync implements vfs.File.
func (o *shrinkOutput) Sync() error {
	if o.err == nil {
		o.err = o.File.Sync()
	}
	return nil
}

// SyncData implements vfs.File.
func (o *shrinkOutput) SyncData() error { return o.Sync() }

// Close implements vfs.File. Pebble calls it on the goroutine that would then put the copy into the manifest. After an
// error that goroutine stops here, so the old file stays in use.
func (o *shrinkOutput) Close() error {
	if o.err == nil && o.Fd() != vfs.InvalidFd {
		o.err = platform.ReleasePreallocated(o.Fd)
	}
	if err := errors.Join(o.err, o.File.Close()); err != nil {
		o.fs.monitor.haltShrinking(fmt.Errorf("write the blob file %s: %w", o.name, err))
	}
	return nil
}

// abandonShrinking fails the store after an error in the middle of a copy. Pebble then keeps the old file open, so that
// its Close would panic. It may still write a block to the copy, which is therefore removed but not closed.
func (a *monitor) abandonShrinking(err error) {
	a.shrinker.current().output.Load().remove()
	a.cannotClose.Store(true)
	a.fail(err)
	a.shrinker.end(err)
}

// haltShrinking is abandonShrinking on the goroutine of Pebble's rewriter, and never returns.
func (a *monitor) haltShrinking(err error) {
	a.abandonShrinking(err)
	blockRewriter()
}
