package etcdfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// writer makes random revisions as a cluster does, and adds them to a Live.
type writer struct {
	*Live
	random *rand.Rand
	keys   map[string]*mvccpb.KeyValue
	at     int64
}

// newWriter returns a writer for a new file, which begins as a snapshot.
func newWriter(t *testing.T, seed uint64) *writer {
	t.Helper()
	path := filepath.Join(t.TempDir(), "live.db")
	must(t, os.WriteFile(path, snapshotBytes(t), 0o600))
	l, err := OpenLive(path)
	must(t, err)
	w := &writer{l, rand.New(rand.NewPCG(seed, 1)), map[string]*mvccpb.KeyValue{}, 1}
	t.Cleanup(func() { _ = w.Close() }) // again, if the test has closed it
	return w
}

// revision returns the events of the next revision. Some change a key twice.
func (w *writer) revision() (events []*mvccpb.Event) {
	w.at++
	for range 1 + w.random.IntN(4) {
		key := fmt.Sprint("key", w.random.IntN(60))
		old := w.keys[key]
		if old != nil && w.random.IntN(3) == 0 {
			events = append(events, &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: w.at}})
			delete(w.keys, key)
			continue
		}
		kv := &mvccpb.KeyValue{Key: []byte(key), Value: bytes.Repeat([]byte{'v'}, w.random.IntN(900)), CreateRevision: w.at, ModRevision: w.at, Version: 1}
		if old != nil {
			kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
		}
		if w.random.IntN(4) == 0 {
			kv.Lease = 7
		}
		events = append(events, &mvccpb.Event{Kv: kv})
		w.keys[key] = kv
	}
	return events
}

func (w *writer) write(t *testing.T, revisions int) {
	t.Helper()
	var events []*mvccpb.Event
	for range revisions {
		events = append(events, w.revision()...)
	}
	must(t, w.Append(events, []command.LeaseGrant{{ID: 7, TTL: 70}}))
}

// check compares the file with what was written: the live keys, and the hash by a store that has imported it.
func (w *writer) check(t *testing.T) {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "copy.db")
	content, err := os.ReadFile(w.path)
	must(t, err)
	must(t, os.WriteFile(copied, content, 0o600))
	f, err := Open(copied, OpenOptions{SkipChecksum: true})
	must(t, err)
	defer f.Close()
	db := newStore(t)
	s, err := f.Import(t.Context(), db, ImportOptions{})
	must(t, err)
	if int64(s.Revision) != w.at || s.Keys != int64(len(w.keys)) {
		t.Fatalf("the file is at revision %d with %d keys, and %d with %d were written", s.Revision, s.Keys, w.at, len(w.keys))
	}
	kv, err := mvcc.Open(db, mvcc.Options{})
	must(t, err)
	want, err := kv.EtcdHash(t.Context(), 0, 0)
	must(t, err)
	hash, err := w.Hash(t.Context(), func(ident.Revision) (ident.Revision, error) { return want.Compacted, nil })
	must(t, err)
	if hash != want.Hash {
		t.Errorf("revision %d, compacted at %d: its hash is %08x, and that of a store with the same content %08x", w.at, want.Compacted, hash, want.Hash)
	}
}

// TestLive: over compactions and restarts, a file has the revisions that were added to it, with etcd's hash (E4).
func TestLive(t *testing.T) {
	w := newWriter(t, 1)
	for round := range 12 {
		w.write(t, 1+w.random.IntN(60))
		if round%3 == 1 {
			must(t, w.Compact(t.Context(), ident.Revision(w.at-int64(w.random.IntN(20)))))
		}
		w.check(t)
		if round%4 == 3 {
			must(t, w.Close())
			f, err := Open(w.path, OpenOptions{}) // it has a checksum now
			must(t, err)
			must(t, f.Close())
			w.Live, err = OpenLive(w.path)
			must(t, err)
			if !maps.Equal(w.Leases(), map[ident.LeaseID]int64{7: 70}) {
				t.Errorf("its leases are %v", w.Leases())
			}
		}
	}
	must(t, w.Append([]*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("old"), ModRevision: w.at}}}, nil)) // is there already
	if err := w.Append([]*mvccpb.Event{{Kv: &mvccpb.KeyValue{Key: []byte("gap"), ModRevision: w.at + 2}}}, nil); !errors.Is(err, ErrGap) {
		t.Errorf("a revision that does not follow: %v", err)
	}
	w.check(t)
}

// TestShadowed: the records that later ones shadow are the same, however many keys fit into memory.
func TestShadowed(t *testing.T) {
	w := newWriter(t, 2)
	w.write(t, 300)
	must(t, w.db.View(func(tx *bolt.Tx) error {
		for _, at := range []ident.Revision{2, 150, 301, 1000} {
			all, err := findShadowed(t.Context(), tx, 0, at, keysAtATime)
			must(t, err)
			few, err := findShadowed(t.Context(), tx, 0, at, 7)
			must(t, err)
			if !slices.Equal(all, few) || at > 2 && len(all) == 0 {
				t.Errorf("at revision %d: %x and %x", at, all, few)
			}
		}
		return nil
	}))
}

// TestCompactionCutOff: wherever a compaction stops, no deleted key comes back, and the next one finishes it.
func TestCompactionCutOff(t *testing.T) {
	w := newWriter(t, 3)
	w.write(t, 400)
	for _, to := range []ident.Revision{150, 390} {
		since := w.compacted
		must(t, w.db.View(func(tx *bolt.Tx) error {
			found, err := findShadowed(t.Context(), tx, since, to, keysAtATime)
			must(t, err)
			// Delete a part of what is hidden, as a run that is killed.
			i, deleted := 0, 0
			return tx.Bucket(bucketKey).ForEach(func(k, _ []byte) error {
				rev, _, gone, err := splitRevision(k)
				must(t, err)
				if rev < to && deleted < 60 && (found.has(i) || gone) {
					deleted++
					must(t, w.update(func(tx *bolt.Tx) error { return tx.Bucket(bucketKey).Delete(bytes.Clone(k)) }))
				}
				i++
				return nil
			})
		}))
		must(t, w.Compact(t.Context(), to))
		w.check(t)
	}
}

// slowly reads a file page by page, and lets others write in between.
type slowly struct {
	file    io.Reader
	between func()
	read    int
}

func (s *slowly) Read(b []byte) (int, error) {
	if s.read++; s.read%20 == 0 {
		s.between()
	}
	return s.file.Read(b[:min(len(b), 4096)])
}

// TestCopyWhileWritten: a copy that is made while the file changes has one of its states, whole (E4).
func TestCopyWhileWritten(t *testing.T) {
	w := newWriter(t, 4)
	w.write(t, 2000)
	before := maps.Clone(w.keys)
	first := w.at
	from, err := os.Open(w.path)
	must(t, err)
	var content bytes.Buffer
	_, err = content.ReadFrom(&slowly{file: from, between: func() {
		w.write(t, 3)
		if w.random.IntN(10) == 0 {
			must(t, w.Compact(t.Context(), ident.Revision(w.at)))
		}
	}})
	must(t, errors.Join(err, from.Close()))
	if w.at < first+100 {
		t.Fatalf("only %d revisions were written during the copy", w.at-first)
	}
	path := filepath.Join(t.TempDir(), "copy.db")
	must(t, os.WriteFile(path, content.Bytes(), 0o600))
	f, err := Open(path, OpenOptions{SkipChecksum: true})
	must(t, err)
	defer f.Close()
	s, err := f.Status(t.Context())
	must(t, err)
	if int64(s.Revision) != first || s.TotalKey != len(before) {
		t.Errorf("the copy is at revision %d with %d keys, and the file was at %d with %d when it began", s.Revision, s.TotalKey, first, len(before))
	}
	w.write(t, 1)
	if _, known := readers(w.file); known && len(w.pins) != 1 {
		t.Errorf("%d states are pinned although nobody reads", len(w.pins))
	}
	w.check(t)
}

// TestLiveOnAFullDisk: a write without room fails, and loses nothing that was there. When there is room again, the file goes on.
func TestLiveOnAFullDisk(t *testing.T) {
	w := newWriter(t, 5)
	w.write(t, 100)
	info, err := os.Stat(w.path)
	must(t, err)
	large := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("large"), Value: make([]byte, 20<<20), CreateRevision: w.at + 1, ModRevision: w.at + 1, Version: 1}}

	var old syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &old))
	signal.Ignore(syscall.SIGXFSZ)
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: uint64(info.Size()) + 1<<20, Max: old.Max}))
	err = w.Append([]*mvccpb.Event{large}, nil)
	closed := w.Close()
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &old))
	if err == nil || !strings.Contains(err.Error(), w.path) {
		t.Fatalf("a write without room: %v", err)
	}
	must(t, closed)
	w.Live, err = OpenLive(w.path)
	must(t, err)
	w.check(t)
	must(t, w.Append([]*mvccpb.Event{large}, nil))
}

// TestLiveWithoutAlarms: a full disk of the cluster does not stop an etcd that is restored elsewhere.
func TestLiveWithoutAlarms(t *testing.T) {
	w := newWriter(t, 8)
	must(t, w.update(func(tx *bolt.Tx) error {
		return errors.Join(tx.Bucket(bucketAlarm).Put([]byte("one"), nil), tx.Bucket(bucketAlarm).Put([]byte("two"), nil))
	}))
	must(t, w.Close())
	var err error
	w.Live, err = OpenLive(w.path)
	must(t, err)
	must(t, w.db.View(func(tx *bolt.Tx) error {
		return tx.Bucket(bucketAlarm).ForEach(func(k, _ []byte) error { t.Errorf("the alarm %s is there", k); return nil })
	}))
}

// TestOpenLiveInUse: two programs cannot write one file, and one of another kind is refused.
func TestOpenLiveInUse(t *testing.T) {
	w := newWriter(t, 6)
	if _, err := OpenLive(w.path); !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
	must(t, w.Close())
	must(t, os.WriteFile(w.path, []byte(strings.Repeat("text", 1000)), 0o600))
	if _, err := OpenLive(w.path); !errors.Is(err, ErrNotSnapshot) {
		t.Error(err)
	}
}

// A compaction or hash ends with its context.
func TestLiveEnds(t *testing.T) {
	w := newWriter(t, 7)
	w.write(t, 2000)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := w.Compact(ctx, 1000); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if _, err := w.Hash(ctx, func(ident.Revision) (ident.Revision, error) { return 0, nil }); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	w.check(t)
}
