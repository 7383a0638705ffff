package source

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/fakedisk"
)

func revision(n int, value []byte) Revision {
	return Revision{ident.Revision(n), []*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: fmt.Append(nil, n), Value: value, ModRevision: int64(n)}}}}
}

// TestSpool: batches leave in the order in which they came, through memory and files, and no file stays.
func TestSpool(t *testing.T) {
	fs := vfs.NewMem()
	s := NewSpool(SpoolOptions{FS: fs, Dir: "d", MemoryBytes: 3000, FileBytes: 4000})
	in, out := 2, 2
	put := func(batches int) {
		t.Helper()
		for range batches {
			b := Batch{[]Revision{revision(in, make([]byte, 300)), revision(in+1, nil)}, int64(in)}
			if err := s.Put(t.Context(), b); err != nil {
				t.Fatal(err)
			}
			in += 2
		}
	}
	take := func(batches int) {
		t.Helper()
		for range batches {
			b, err := s.Take(t.Context(), 0)
			if err != nil {
				t.Fatal(err)
			}
			if len(b.Revisions) != 2 || b.Revisions[0].Number != ident.Revision(out) || b.Keys != int64(out) || len(b.Revisions[0].Events[0].Kv.Value) != 300 {
				t.Fatalf("%+v came where revision %d was due", b, out)
			}
			out += 2
		}
	}
	put(50)
	if n, bytes := s.Held(); n != 100 || bytes == 0 {
		t.Errorf("it holds %d revisions, %d bytes of them in files", n, bytes)
	}
	take(20)
	put(10)
	take(40)
	put(3)
	take(3)
	if files, err := fs.List("d"); err != nil || len(files) > 0 {
		t.Errorf("files are left: %v, %v", files, err)
	}
	put(50)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if files, err := fs.List("d"); err != nil || len(files) > 0 {
		t.Errorf("Close leaves files: %v, %v", files, err)
	}
}

// TestFullSpool: while the disk has no room, the watch waits, and nothing is lost.
func TestFullSpool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := fakedisk.New(1 << 30)
		disk.Show(10_000)
		s := NewSpool(SpoolOptions{FS: disk, Dir: "d", MemoryBytes: 1000, FileBytes: 4000, MinFree: 5000})
		last := 0
		go func() {
			for n := 2; n <= 100; n++ {
				if err := s.Put(t.Context(), Batch{[]Revision{revision(n, make([]byte, 700))}, -1}); err != nil {
					t.Error(err)
				}
				last = n
				disk.Show(0)
			}
		}()
		synctest.Wait()
		if last == 100 || last < 2 {
			t.Fatalf("%d revisions are in the spool of a full disk", last)
		}
		disk.Show(1 << 20)
		for n := 2; n <= 100; n++ {
			b, err := s.Take(t.Context(), 0)
			if err != nil || b.Revisions[0].Number != ident.Revision(n) {
				t.Fatalf("%+v, %v came where revision %d was due", b, err, n)
			}
			disk.Show(1 << 20)
		}
	})
}

// TestFailedSpool: what came before a failure is still there, and then the failure.
func TestFailedSpool(t *testing.T) {
	s := NewSpool(SpoolOptions{FS: vfs.NewMem(), Dir: "d"})
	if err := s.Put(t.Context(), Batch{[]Revision{revision(2, nil)}, -1}); err != nil {
		t.Fatal(err)
	}
	s.Fail(context.DeadlineExceeded)
	if b, err := s.Take(t.Context(), 0); err != nil || b.Revisions[0].Number != 2 {
		t.Errorf("%+v, %v", b, err)
	}
	if _, err := s.Take(t.Context(), 0); err != context.DeadlineExceeded {
		t.Errorf("it says %v", err)
	}
}
