package jsonapi

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The messages of a stream are read one after another, small or large. The decoder does not keep
// the memory of a large one.
func TestStreamOfMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("it decodes megabytes in one goroutine")
	}
	f := newMarshaler(16 << 20)
	sizes := []int{10, 1 << 19, 20, 30, 100_000, 5}
	var said strings.Builder
	for _, n := range sizes {
		fmt.Fprintf(&said, `{"key": %q}`, strings.Repeat("QUFB", n))
	}
	d := f.NewDecoder(strings.NewReader(said.String()))
	for _, n := range sizes {
		var r pb.RangeRequest
		if err := d.Decode(&r); err != nil || len(r.Key) != 3*n {
			t.Fatalf("a key of %d bytes, not %d: %v", len(r.Key), 3*n, err)
		}
	}
	var none pb.RangeRequest
	if err := d.Decode(&none); err != io.EOF {
		t.Errorf("the end is %v", err)
	}

	const streams = 10
	open := make([]any, 0, streams)
	used := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	large := fmt.Sprintf(`{"key": %q}`, strings.Repeat("QUFB", 500_000))
	before := used()
	for range streams {
		d := f.NewDecoder(io.MultiReader(strings.NewReader(large), neverEnds{}))
		var r pb.RangeRequest
		if err := d.Decode(&r); err != nil {
			t.Fatal(err)
		}
		open = append(open, d)
	}
	if after := used(); after > before+streams*256<<10 {
		t.Errorf("%d streams at rest hold %d KiB", len(open), (after-before)>>10)
	}
	runtime.KeepAlive(open)
}

// neverEnds is a client that sends nothing more and leaves the connection open.
type neverEnds struct{}

func (neverEnds) Read([]byte) (int, error) { return 0, nil }

// TestByteOrderMark: a mark before the JSON is skipped, however the bytes are split. Anywhere else
// it is an error.
func TestByteOrderMark(t *testing.T) {
	for said, want := range map[string]string{
		"\xef\xbb\xbf" + `{"key":"YQ=="}`: "a",
		`{"key":"YQ=="}`:                  "a",
		"\xef\xbb" + `{"key":"YQ=="}`:     "",
		"\xef\xbb\xbf\xef\xbb\xbf{}":      "",
		"\xef":                            "",
	} {
		for _, r := range []io.Reader{strings.NewReader(said), iotest.OneByteReader(strings.NewReader(said)), iotest.DataErrReader(strings.NewReader(said))} {
			var m pb.RangeRequest
			err := newMarshaler(1 << 20).NewDecoder(r).Decode(&m)
			if string(m.Key) != want || (err == nil) != (want != "") {
				t.Errorf("%q: %q, %v", said, m.Key, err)
			}
		}
	}
}
