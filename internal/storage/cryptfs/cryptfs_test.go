package cryptfs

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/crypt"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, fs vfs.FS, name string, parts ...[]byte) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	must(t, err)
	for _, part := range parts {
		if n, err := f.Write(bytes.Clone(part)); n != len(part) || err != nil {
			t.Fatalf("%d of %d bytes were written: %v", n, len(part), err)
		}
	}
	must(t, f.Close())
}

func read(fs vfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// TestModel writes files in random pieces, on the disk and in memory, and compares sizes and random reads.
func TestModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for below, dir := range map[vfs.FS]string{vfs.Default: t.TempDir(), vfs.NewMem(): ""} {
		fs, name, link := New(below, crypt.NewDataKey()), below.PathJoin(dir, "a"), below.PathJoin(dir, "b")
		for range 100 {
			var parts [][]byte
			for range rng.IntN(5) {
				parts = append(parts, bytes.Repeat([]byte("a secret."), 600)[rng.IntN(9):][:rng.IntN(1+rng.IntN(5000))])
			}
			want := bytes.Join(parts, nil)
			write(t, fs, name, parts...)
			must(t, fs.Link(name, link))
			if stored, _ := read(below, name); bytes.Contains(stored, []byte("a secret")) || len(want) == 0 && len(stored) > 0 {
				t.Fatalf("%q is stored as %q", want, stored)
			}
			f, err := fs.Open(link)
			must(t, err)
			byName, _ := fs.Stat(link)
			if open, _ := f.Stat(); byName.Size() != int64(len(want)) || open.Size() != int64(len(want)) {
				t.Fatalf("%d bytes have the sizes %d and %d", len(want), byName.Size(), open.Size())
			}
			must(t, iotest.TestReader(io.NopCloser(f), want))
			for range 20 {
				at, got := rng.IntN(len(want)+20), make([]byte, 1+rng.IntN(300))
				rest := want[min(at, len(want)):]
				n, err := f.ReadAt(got, int64(at))
				if !bytes.Equal(got[:n], rest[:min(len(rest), len(got))]) || n < len(got) && err != io.EOF {
					t.Fatalf("%d bytes at %d of %d are %q, %v", len(got), at, len(want), got[:n], err)
				}
			}
			must(t, errors.Join(f.Close(), fs.Remove(link)))
		}
	}
}

// TestNoKeyStreamRepeats checks C1. It writes zeros, so the files show their key streams: under one name, again and
// again, and in two copies of a directory.
func TestNoKeyStreamRepeats(t *testing.T) {
	key, seen := crypt.NewDataKey(), map[string]bool{}
	for range 2 {
		mem := vfs.NewMem()
		for range 50 {
			write(t, New(mem, key), "a", make([]byte, 7), make([]byte, 5000), make([]byte, 1))
			stored, err := read(mem, "a")
			must(t, err)
			for at := headerSize; at < len(stored); at += 16 {
				if block := string(stored[at : at+16]); seen[block] {
					t.Fatalf("the key stream at %d was used before", at)
				} else {
					seen[block] = true
				}
			}
		}
	}
}

// TestNothingIsOverwritten checks the rest of C1.
func TestNothingIsOverwritten(t *testing.T) {
	var failure error
	fs := New(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error { return failure })), crypt.NewDataKey())
	write(t, fs, "a", []byte("first"))
	opened, err := fs.Open("a")
	must(t, err)
	_, errWrite := opened.Write([]byte("x"))
	_, errOpen := fs.OpenReadWrite("a", vfs.WriteCategoryUnspecified)
	_, errReuse := fs.ReuseForWrite("a", "b", vfs.WriteCategoryUnspecified)
	for _, before := range []string{"", "first"} {
		f, err := fs.Create("c", vfs.WriteCategoryUnspecified)
		must(t, err)
		_, err = f.Write([]byte(before))
		must(t, err)
		_, errAt := f.WriteAt([]byte("x"), 0)
		for i, err := range []error{errWrite, errOpen, errReuse, errAt} {
			if !errors.Is(err, ErrOverwrite) {
				t.Errorf("call %d: %v", i, err)
			}
		}
		for _, failure = range []error{syscall.ENOSPC, nil} {
			if _, err := f.Write([]byte("x")); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("a write at or after a failure: %v", err)
			}
		}
	}
}

// TestHeader checks C2, and that the file of another directory is not called damaged.
func TestHeader(t *testing.T) {
	mem := vfs.NewMem()
	fs := New(mem, crypt.NewDataKey())
	write(t, fs, "a", []byte("content"))
	if _, err := read(New(mem, crypt.NewDataKey()), "a"); err == nil || pebble.IsCorruptionError(err) || !strings.Contains(err.Error(), "another data directory") {
		t.Errorf("with another key: %v", err)
	}
	whole, _ := read(mem, "a")
	for i := range headerSize {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 1 << (i % 8)
		for _, content := range [][]byte{flipped, whole[:max(i, 1)], bytes.Repeat([]byte("plain"), 20)} {
			write(t, mem, "a", content)
			if _, err := read(fs, "a"); !errors.Is(err, ErrDamaged) || !pebble.IsCorruptionError(err) {
				t.Fatalf("%q is read with %v", content, err)
			}
		}
	}
}
