package objstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

type countedReads struct {
	Store
	reads int
}

func (c *countedReads) Read(ctx context.Context, name string, offset int64, length int) ([]byte, error) {
	c.reads++
	return c.Store.Read(ctx, name, offset, length)
}

// The cache answers as its store does, also if a list had the wrong size. It asks once for a small object.
func TestCache(t *testing.T) {
	noise := rand.NewChaCha8([32]byte{})
	random, ctx := rand.New(noise), t.Context()
	const reads, large = 50, defaultReadBytes
	for _, c := range []struct{ listed, size, requests int }{
		{0, 0, 1}, {900, 900, 1}, {900, 500, 1}, {500, 90000, reads + 1}, {large, large, reads},
	} {
		store := &countedReads{Store: Directory(vfs.NewMem(), "listed")}
		cached := WithCache(store)
		check(t, store.Put(ctx, "a/b", make([]byte, c.listed)))
		_, err := cached.List(ctx, "a", "")
		check(t, err)
		content := make([]byte, c.size)
		_, _ = noise.Read(content)
		store.Store = Directory(vfs.NewMem(), "read")
		check(t, store.Put(ctx, "a/b", content))
		offset := 0
		for range reads {
			length := random.IntN(c.size + 10)
			got, err := cached.Read(ctx, "a/b", int64(offset), length)
			if err != nil || !bytes.Equal(got, content[min(offset, c.size):min(offset+length, c.size)]) {
				t.Fatalf("%+v: %d bytes at %d are wrong: %v", c, length, offset, err)
			}
			clear(got)
			offset = 1 + random.IntN(c.size+10)
		}
		if store.reads != c.requests {
			t.Errorf("%+v: %d requests", c, store.reads)
		}
	}
}

// The cache keeps the newest objects that fit.
func TestCacheIsBounded(t *testing.T) {
	c, content := WithCache(nil).(*cache), make([]byte, defaultReadBytes)
	for i := range 1000 {
		c.keep(fmt.Sprint(i/2), content)
	}
	if len(c.mu.contents)*len(content) != cacheBytes || c.mu.contents["499"] == nil {
		t.Errorf("it has %v", c.mu.order)
	}
}

// A Reader asks for as much as its buffer allows, within fixed bounds.
func TestReaderBuffer(t *testing.T) {
	const size = 5<<20 - 1
	store := &countedReads{Store: Directory(vfs.NewMem(), "place")}
	check(t, store.Put(t.Context(), "a/b", make([]byte, size)))
	for buffer, want := range map[int64]int{0: 20, 1 << 20: 5, 1 << 30: 2} {
		store.reads = 0
		r := NewReader(t.Context(), store, "a/b")
		r.Expect(size, buffer)
		if n, err := io.Copy(io.Discard, r); n != size || err != nil || store.reads != want {
			t.Errorf("a buffer of %d: %d bytes in %d requests, %v", buffer, n, store.reads, err)
		}
	}
}
