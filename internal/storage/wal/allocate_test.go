package wal

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/platform"
)

// meteredFS counts the bytes that the log writes.
type meteredFS struct {
	vfs.FS
	pretends bool // Preallocate succeeds and does nothing
	written  int64
	zeroed   int64 // of the writes that have only zeros
}

func (fs *meteredFS) Unwrap() vfs.FS { return fs.FS }

func (fs *meteredFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	return meteredFile{f, fs}, err
}

type meteredFile struct {
	vfs.File
	fs *meteredFS
}

func (f meteredFile) WriteAt(p []byte, at int64) (int, error) {
	f.fs.written += int64(len(p))
	if len(bytes.Trim(p, "\x00")) == 0 {
		f.fs.zeroed += int64(len(p))
	}
	return f.File.WriteAt(p, at)
}

func (f meteredFile) Preallocate(at, length int64) error {
	if f.fs.pretends {
		return nil
	}
	return f.File.Preallocate(at, length)
}

// A new segment and its spare have all their disk space. They are written only if allocation does not work.
func TestNewFilesHaveTheirSpace(t *testing.T) {
	o := Options{SegmentBytes: 1 << 20}
	probe, err := vfs.Default.Create(t.TempDir()+"/probe", category)
	must(t, err)
	defer probe.Close()
	if !allocate(probe, o.SegmentBytes) {
		t.Skip("this file system does not allocate")
	}
	for _, pretends := range []bool{false, true} {
		fs, dir := &meteredFS{FS: vfs.Default, pretends: pretends}, t.TempDir()
		must(t, Create(fs, dir, testID, ident.Position{}, o))
		l, err := Open(fs, dir, testID, Witness{}, o)
		must(t, err)
		must(t, l.PrepareSpare())
		for _, path := range []string{l.tail.path, l.spares[0].path} {
			info, err := fs.Stat(path)
			must(t, err)
			if space := platform.AllocatedBytes(info); info.Size() != o.SegmentBytes || space < o.SegmentBytes {
				t.Errorf("%s has %d bytes, and space for %d", path, info.Size(), space)
			}
		}
		if !pretends && fs.written > 2*headerSize {
			t.Errorf("an empty log has written %d bytes", fs.written)
		}
		must(t, l.Close())
	}
}

// Zeros go ahead of small syncs, but only to blocks that were never written, and never over a record.
func TestZerosGoAheadOfSmallSyncs(t *testing.T) {
	const segment = 1 << 20
	o, fs := Options{SegmentBytes: segment, allocates: true}, &meteredFS{FS: vfs.NewMem()}
	l := newLog(t, fs, o)
	// use fills most of a segment with entries of the sizes, and returns how many zeros went ahead of them.
	use := func(sizes ...int) int64 {
		want, before := all(t, l), fs.zeroed
		for n := 0; l.end < segment*7/8; n++ {
			want = append(want, entry(uint64(l.LastIndex())+1, 1, sizes[n%len(sizes)]))
			must(t, l.Append(want[len(want)-1:], nil))
			must(t, l.Sync())
		}
		zeroed := fs.zeroed - before
		sameEntries(t, all(t, open(t, copyFiles(t, fs, nil), l.last(), o)), want)
		must(t, l.Reset(l.last())) // two files take turns
		return zeroed
	}
	if zeroed := use(largeSyncBytes, 100); zeroed != 0 {
		t.Errorf("%d zeros among large syncs", zeroed)
	}
	must(t, l.Reset(l.last())) // the second file counts as used, but has no record
	if zeroed := use(3000); zeroed > zeroAheadBytes {
		t.Errorf("%d zeros in a file that was nearly full before", zeroed)
	}
	if zeroed := use(3000); zeroed < segment*7/8 || zeroed > segment {
		t.Errorf("%d zeros in a file that was never written", zeroed)
	}
}
