package objstore

import (
	"bytes"
	"context"
	"path"
	"sync"
)

// cacheBytes is room for the 150 files that can follow a base backup, if each of them is small.
const cacheBytes = 160 * defaultReadBytes

// WithCache returns a Store that fetches a small object in one request, however many reads follow. A search reads the
// beginnings of files, and the restore after it reads the same files again.
//
// Objects never change (U1), so the cache is never wrong about their contents. But it hides that one was removed or
// damaged later. It is for one command that reads, and not for a member or a check.
func WithCache(s Store) Store {
	c := &cache{Store: s}
	c.mu.sizes, c.mu.contents = map[string]int{}, map[string][]byte{}
	return c
}

type cache struct {
	Store
	mu struct {
		sync.Mutex
		sizes    map[string]int // of the small objects that were listed
		contents map[string][]byte
		order    []string // the keys of contents, oldest first
		bytes    int      // in contents
	}
}

// List always asks the store, and notes which objects are small.
func (c *cache) List(ctx context.Context, folder, after string) ([]Entry, error) {
	entries, err := c.Store.List(ctx, folder, after)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range entries {
		if !e.Folder && e.Size < defaultReadBytes {
			c.mu.sizes[path.Join(folder, e.Name)] = int(e.Size)
		}
	}
	return entries, err
}

// Read fetches all of a small object when its beginning is read. Other reads are not enlarged, because a search for one
// key reads only the end of most files.
func (c *cache) Read(ctx context.Context, name string, offset int64, length int) (_ []byte, err error) {
	c.mu.Lock()
	content, cached := c.mu.contents[name]
	size, small := c.mu.sizes[name]
	c.mu.Unlock()
	if !cached && small && offset == 0 {
		// The list is only a hint (U3). One more byte shows whether the object really ends there.
		if content, err = c.Store.Read(ctx, name, 0, size+1); err != nil {
			return nil, err
		}
		if cached = len(content) <= size; cached {
			c.keep(name, content)
		}
	}
	if !cached {
		return c.Store.Read(ctx, name, offset, length)
	}
	content = content[min(offset, int64(len(content))):]
	return bytes.Clone(content[:min(max(length, 0), len(content))]), nil // the caller may change what it gets
}

// keep adds an object, and drops the oldest ones that no longer fit.
func (c *cache) keep(name string, content []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, cached := c.mu.contents[name]; cached {
		return // another goroutine has read it at the same time
	}
	c.mu.contents[name], c.mu.order = content, append(c.mu.order, name)
	c.mu.bytes += len(content)
	for c.mu.bytes > cacheBytes {
		oldest := c.mu.order[0]
		c.mu.bytes -= len(c.mu.contents[oldest])
		delete(c.mu.contents, oldest)
		c.mu.order = c.mu.order[1:]
	}
}
