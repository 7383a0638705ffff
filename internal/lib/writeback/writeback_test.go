package writeback

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/throttle"
	"holdfast/internal/testkit/seed"
)

// modelDisk takes a fixed time for each byte, and records the pieces.
type modelDisk struct {
	perByte time.Duration
	failAt  int // the number of the one piece that fails, from 1

	mu             sync.Mutex
	pieces         []int64
	bytes          int64
	inFlight, most int
}

func (*modelDisk) device(fd uintptr) (uint64, bool) { return uint64(fd), true } // all files in memory have one fd

func (d *modelDisk) writeBack(_ uintptr, _, length int64) error {
	d.mu.Lock()
	d.inFlight++
	d.most = max(d.most, d.inFlight)
	d.mu.Unlock()
	time.Sleep(time.Duration(length) * d.perByte)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inFlight--
	d.bytes += length
	if d.pieces = append(d.pieces, length); len(d.pieces) == d.failAt {
		return syscall.EIO
	}
	return nil
}

func (d *modelDisk) queue(writers *throttle.Writers) *Queue {
	q := New(writers)
	q.system = d
	return q
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// create returns an open file, which it has written in parts of random sizes.
func create(t *testing.T, fs vfs.FS, name string, size int) vfs.File {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	check(t, err)
	for size > 0 {
		n, err := f.Write(make([]byte, min(size, 1+seed.Rand(t).IntN(3*minPiece))))
		check(t, err)
		size -= n
	}
	return f
}

// Files take turns, and leave less than a piece to their syncs. Two disks work at the same time (Q1).
func TestOnePieceInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &modelDisk{perByte: 100}
		q := d.queue(nil)
		var files sync.WaitGroup
		for n := range 4 {
			files.Go(func() { check(t, create(t, q.FS(vfs.NewMem()), fmt.Sprint(n), 1<<20+n).Close()) })
		}
		if files.Wait(); d.most != 1 || d.bytes != 4<<20 || len(d.pieces) != 4<<20/minPiece {
			t.Errorf("%d bytes in %d pieces, up to %d at a time", d.bytes, len(d.pieces), d.most)
		}
		a, b := &stream{queue: q, fd: 1}, &stream{queue: q, fd: 2}
		if check(t, errors.Join(a.grow(minPiece), b.grow(minPiece), a.wait(), b.wait())); d.most != 2 {
			t.Error("one disk has waited for another")
		}
	})
}

// TestSizeOfPieces checks Q2.
func TestSizeOfPieces(t *testing.T) {
	for _, c := range []struct {
		name    string
		perByte time.Duration
		waiting bool
		urgency float64
		want    int64
	}{
		{"10 MB/s beside writers", 100, true, 0, minPiece},
		{"1 GB/s beside writers", 1, true, 0, 15 * minPiece},
		{"1 GB/s alone", 1, false, 0, maxPiece},
		{"100 MB/s alone", 10, false, 0, 15 * minPiece},
		{"100 MB/s in a hurry", 10, true, 1, 32 * minPiece},
		{"10 MB/s long after a hurry", 100, true, 1, minPiece},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, writers := &modelDisk{perByte: c.perByte}, throttle.New()
			if c.waiting {
				writers.Begin()
			}
			s := &stream{queue: d.queue(writers)}
			s.queue.Hurry(c.urgency)
			check(t, errors.Join(s.grow(32<<20), s.wait()))
			if got := d.pieces[len(d.pieces)-1]; got != c.want {
				t.Errorf("%s: a piece has %d bytes, want %d", c.name, got, c.want)
			}
		})
	}
}

// A disk that was fast gets small pieces when it has become slow, even if all files are smaller than its old ones (Q2).
func TestDiskSlowsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &modelDisk{perByte: 1}
		fs := d.queue(nil).FS(vfs.NewMem())
		check(t, create(t, fs, "large", 2*maxPiece).Close())
		d.perByte, d.pieces = 100, nil
		time.Sleep(measurementLife)
		check(t, create(t, fs, "table", 16*minPiece).Close())
		if len(d.pieces) != 16 {
			t.Errorf("the file has reached the slow disk in the pieces %v", d.pieces)
		}
	})
}

// A log that is never idle waits for one piece in each write, and leaves about half of the disk to the pieces. A
// stalled log does not stop them (Q5).
func TestTurnsWithTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logTime, logWrites = 30 * time.Millisecond, 8
		d, writers := &modelDisk{perByte: 10}, throttle.New()
		s := &stream{queue: d.queue(writers)}
		writers.Begin()
		writers.BeginLogWrite(0)
		done := make(chan error)
		go func() { done <- errors.Join(s.grow(64<<20), s.wait()) }()
		var piece int64
		for n := range logWrites {
			time.Sleep(time.Duration(piece)*d.perByte + logTime) // the log's requests queue behind the piece
			if d.mu.Lock(); len(d.pieces) != n || d.inFlight > 0 {
				t.Errorf("%d pieces beside %d writes of the log", len(d.pieces), n)
			}
			d.mu.Unlock()
			piece = s.queue.diskOf(0).piece()
			writers.EndLogWrite()
			writers.BeginLogWrite(0)
		}
		if took := time.Duration(piece) * d.perByte; took < logTime || took > logTime+busyTime {
			t.Errorf("a piece takes %v", took)
		}
		check(t, <-done)
	})
}

// However slow the disk looks, pieces keep up with a log that writes much at a time (Q6).
func TestPiecesKeepUpWithTheLog(t *testing.T) {
	const logBytes = 1 << 20
	for urgency, want := range map[float64]int64{0: logBytes, 1: 4 * logBytes} {
		synctest.Test(t, func(t *testing.T) {
			d, writers := &modelDisk{perByte: 200}, throttle.New()
			s := &stream{queue: d.queue(writers)}
			s.queue.Hurry(urgency)
			writers.Begin()
			writers.BeginLogWrite(logBytes)
			check(t, errors.Join(s.grow(2*want), s.wait()))
			if len(d.pieces) != 2 {
				t.Errorf("at the urgency %v, the pieces are %v", urgency, d.pieces)
			}
		})
	}
}

// The error of a piece that is still in flight reaches the sync, and all later calls (Q3).
func TestErrorIsNeverLost(t *testing.T) {
	for _, first := range []func(vfs.File) error{vfs.File.Sync, vfs.File.SyncData} {
		synctest.Test(t, func(t *testing.T) {
			d := &modelDisk{perByte: 100, failAt: 2}
			f := create(t, d.queue(nil).FS(vfs.NewMem()), "a", 2*minPiece)
			errFirst := first(f)
			_, errWrite := f.Write([]byte{1})
			_, errSyncTo := f.SyncTo(1)
			for i, err := range []error{errFirst, errWrite, errSyncTo, f.Sync(), f.Close()} {
				if !errors.Is(err, syscall.EIO) {
					t.Errorf("call %d returns %v", i, err)
				}
			}
		})
	}
}

// Fill works with the real kernel, and returns the error of its last piece.
func TestFill(t *testing.T) {
	content := bytes.Repeat([]byte("abc"), minPiece/2)
	for q, want := range map[*Queue]error{New(nil): nil, (&modelDisk{failAt: 1}).queue(nil): syscall.EIO} {
		f, err := os.Create(filepath.Join(t.TempDir(), "a"))
		check(t, err)
		err = q.Fill(f, func(w io.Writer) error { _, err := w.Write(content); return err })
		got, errRead := os.ReadFile(f.Name())
		if check(t, errors.Join(errRead, f.Close())); !errors.Is(err, want) || !bytes.Equal(got, content) {
			t.Errorf("%d bytes and %v, want %v", len(got), err, want)
		}
	}
}

// Temporary files reach the disk only if they are old or large, and only once.
func TestScratch(t *testing.T) {
	const size = 4 * minPiece
	for _, c := range []struct {
		age          time.Duration
		memory, want int64
		failAt       int
	}{
		{scratchAge - time.Second, size, 0, 0},
		{scratchAge + time.Second, size, size, 0},
		{time.Second, size - 1, size, 0},
		{time.Second, 0, size, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, fs := &modelDisk{perByte: 100, failAt: c.failAt}, vfs.NewMem()
			s := d.queue(nil).WatchScratch(fs, "tmp", c.memory)
			check(t, fs.MkdirAll("tmp/parts", 0o700))
			check(t, create(t, fs, "tmp/parts/a", size).Close())
			time.Sleep(c.age)
			if err := s.Stop(); d.bytes != c.want || (err != nil) != (c.failAt > 0) {
				t.Errorf("%+v: %d bytes were written: %v", c, d.bytes, err)
			}
		})
	}
}
