package objstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/throttle"
)

// slowLink carries 64 KiB a second, and nothing after left bytes.
type slowLink struct {
	ctx  context.Context
	from io.Reader
	left int
}

func (l *slowLink) Read(p []byte) (int, error) {
	if l.left <= 0 {
		<-l.ctx.Done()
		return 0, l.ctx.Err()
	}
	n, err := l.from.Read(p[:min(len(p), l.left, 64<<10)])
	l.left -= n
	time.Sleep(time.Duration(n) * time.Second >> 16)
	return n, cmp.Or(l.ctx.Err(), err)
}

// slowServer is behind a slowLink in each direction, and answers with size bytes.
type slowServer struct{ up, down, size int }

func (s slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	buffer, err := io.ReadAll(io.LimitReader(r.Body, maxBuffered)) // the kernel takes these at once
	if _, failed := io.Copy(io.Discard, &slowLink{r.Context(), io.MultiReader(r.Body, bytes.NewReader(buffer)), s.up}); err != nil || failed != nil {
		return nil, cmp.Or(err, failed)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(&slowLink{r.Context(), bytes.NewReader(make([]byte, s.size)), s.down})}, nil
}

// A transfer may take minutes. It fails if it stops, or if the answer is too large (U6).
func TestSlowBucket(t *testing.T) {
	const size, all = 12 << 20, 1 << 30
	for server, want := range map[slowServer]string{
		{all, all, size}:                 "",
		{size / 2, all, size}:            "no progress",
		{all, size / 2, size}:            "no progress",
		{all, all, maxResponseBytes + 1}: "more than 64 MiB",
	} {
		synctest.Test(t, func(t *testing.T) {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://bucket/x", bytes.NewReader(make([]byte, size)))
			check(t, err)
			answer, err := checkedTransport{server}.RoundTrip(r)
			if err == nil {
				check(t, answer.Body.Close())
			}
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v, want %q", server, err, want)
			}
		})
	}
}

// slowDisk syncs 128 KiB a second, and hangs for an hour while hung is set.
type slowDisk struct {
	vfs.FS
	hung atomic.Bool
}

type slowFile struct {
	vfs.File
	disk     *slowDisk
	unsynced int
}

func (d *slowDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, category)
	return &slowFile{File: f, disk: d}, err
}

func (f *slowFile) Write(b []byte) (int, error) {
	f.unsynced += len(b)
	return f.File.Write(b)
}

func (f *slowFile) Sync() error {
	if f.disk.hung.Load() {
		time.Sleep(time.Hour)
		return io.ErrClosedPipe
	}
	time.Sleep(time.Duration(f.unsynced) * time.Second >> 17)
	f.unsynced = 0
	return f.File.Sync()
}

// The same holds for a network file system.
func TestSlowDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &slowDisk{FS: vfs.NewMem()}
		b := Directory(disk, "a")
		check(t, b.Put(t.Context(), "large", make([]byte, 30<<20)))
		disk.hung.Store(true)
		began := time.Now()
		if err := b.Put(t.Context(), "small", nil); !errors.Is(err, errStalled) || time.Since(began) != stallTimeout {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		time.Sleep(time.Hour)
	})
}

// silentServer says nothing for some time, as a store does that steps over delete markers.
type silentServer time.Duration

func (s silentServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if !throttle.Sleep(r.Context(), time.Duration(s)) {
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// Only a list that is expected to be slow may be silent for minutes, and not for ever.
func TestSlowLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			ctx     context.Context
			silence time.Duration
			want    error
		}{
			{t.Context(), time.Minute, errStalled},
			{WithSlowLists(t.Context()), 10 * time.Minute, nil},
			{WithSlowLists(t.Context()), time.Hour, errStalled},
		} {
			r, err := http.NewRequestWithContext(c.ctx, http.MethodGet, "http://bucket/", nil)
			check(t, err)
			answer, err := checkedTransport{silentServer(c.silence)}.RoundTrip(r)
			if err == nil {
				check(t, answer.Body.Close())
			}
			if !errors.Is(err, c.want) {
				t.Errorf("after %v: %v, want %v", c.silence, err, c.want)
			}
		}
	})
}
