package mvcc

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// etcdRecord is a record as etcd keeps it in its file.
type etcdRecord struct {
	key   []byte // revision, '_', sub, 't'
	value []byte
	rev   ident.Revision
	name  string
	gone  bool
}

// etcdRecords is what etcd would have in its file after the changes of a test.
type etcdRecords []etcdRecord

func (e *etcdRecords) add(changes []Event) {
	for _, c := range changes {
		r := etcdRecord{rev: c.Revision, name: string(c.Row.Key()), gone: c.Deleted}
		r.key = append(binary.BigEndian.AppendUint64(nil, uint64(c.Revision)), '_')
		r.key = binary.BigEndian.AppendUint64(r.key, uint64(c.Sub))
		kv := &mvccpb.KeyValue{Key: []byte(r.name)}
		if c.Deleted {
			r.key = append(r.key, 't')
		} else {
			kv.Value, kv.CreateRevision, kv.ModRevision = c.Row.Value(), int64(c.Row.Create), int64(c.Row.Mod)
			kv.Version, kv.Lease = c.Row.Version, int64(c.Row.Lease)
		}
		var err error
		if r.value, err = (proto.MarshalOptions{Deterministic: true}).Marshal(kv); err != nil {
			panic(err)
		}
		*e = append(*e, r)
	}
}

// hash does what etcd does, without any shortcut.
func (e etcdRecords) hash(rev, compacted ident.Revision) uint32 {
	live := map[string]int{}
	for i, r := range e {
		if r.rev <= rev {
			live[r.name] = i
		}
	}
	hash := crc32.New(codec.Castagnoli)
	hash.Write([]byte("key"))
	for i, r := range e {
		if r.rev <= rev && (r.rev > compacted || live[r.name] == i && !r.gone) {
			hash.Write(r.key)
			hash.Write(r.value)
		}
	}
	return hash.Sum32()
}

// The hash of a real etcd 3.7.3 after the same transactions, at revision 51. It stays the same
// after a compaction.
func TestEtcdHashKnown(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	for i := range 50 {
		w.do(func(wr *Writer) {
			wr.KeepOrder()
			wr.Put(fmt.Appendf(nil, "z%d", i), []byte("x"), 0)
			wr.Put(fmt.Appendf(nil, "a%d", i), []byte("y"), 0)
		})
	}
	check := func() {
		t.Helper()
		if h, err := w.s.EtcdHash(t.Context(), 0, 0); err != nil || h.Hash != 0x958754b6 || h.Revision != 51 || h.Unordered {
			t.Fatalf("%+v, %v", h, err)
		}
	}
	check()
	w.compact(30)
	check()
	w.deleteAll()
	check()
}

// Whatever is written, and however a member deletes what a compaction has made invisible, the hash
// is the one that etcd computes over its file, at each revision and for each later compaction.
func TestEtcdHash(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for seed := range int64(8) {
		r := rand.New(rand.NewSource(seed))
		w := newHarness(t, vfs.NewMem(), Options{RewriteVersions: 10, HashRecords: 16 + 1000*int(seed%2), SpillBytes: 1 << 20})
		var etcd etcdRecords
		w.do((*Writer).KeepOrder)
		for round := range 12 {
			write := func() { etcd.add(w.do(func(wr *Writer) { randomChanges(r, wr) }).Events) }
			for range 30 {
				write()
			}
			compare := func(when string) {
				t.Helper()
				compacted := w.s.Compacted()
				rev := max(compacted, 1) + ident.Revision(r.Int63n(int64(w.s.Revision()-max(compacted, 1)+1)))
				assumed := max(compacted, 1) + ident.Revision(r.Int63n(int64(rev-max(compacted, 1)+1)))
				for _, c := range []ident.Revision{compacted, assumed} {
					h, err := w.s.EtcdHash(t.Context(), rev, c)
					if want := etcd.hash(rev, c); err != nil || h.Hash != want || h.Revision != rev || h.Compacted != c || h.Unordered {
						t.Fatalf("seed %d, round %d, %s, at %d compacted to %d: %+v, %v, want %08x", seed, round, when, rev, c, h, err, want)
					}
				}
			}
			compare("before a compaction")
			w.compact(max(w.s.Compacted(), 1) + 1 + ident.Revision(r.Int63n(int64(w.s.Revision()-max(w.s.Compacted(), 1)))))
			compare("after a compaction")
			switch round % 3 {
			case 0:
				w.deleteAll()
			case 1:
				w.prune(nil)
			case 2:
				// Rewrite copies the order of the changes that arrive while it reads, and of those just before its pause.
				if _, err := w.s.Rewrite(write, func() (func(), error) { write(); return func() {}, nil }); err != nil {
					t.Fatal(err)
				}
				w.deleteAll()
			}
			compare("after deleting")
			if round%4 == 3 {
				w.close(true)
				w.open()
				compare("after a restart")
			}
		}
		w.check()
		w.onlyOrderOfVersions(t)
	}
}

// randomChanges makes a few changes of a few keys, often of the same one.
func randomChanges(r *rand.Rand, w *Writer) {
	for range 1 + r.Intn(5) {
		key := fmt.Appendf(nil, "k%02d", r.Intn(20))
		if r.Intn(3) == 0 {
			w.DeleteRange(command.NewInterval(key, []byte("k99")[:r.Intn(2)*3]), DeleteOptions{})
		} else {
			w.Put(key, fmt.Appendf(nil, "%x", r.Int63())[:r.Intn(8)], ident.LeaseID(r.Intn(3)))
		}
	}
	if !w.changed {
		w.Put([]byte("k00"), nil, 0)
	}
}

// onlyOrderOfVersions checks that no 'o' record has outlived its version.
func (w *harness) onlyOrderOfVersions(t *testing.T) {
	t.Helper()
	it, err := w.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	records := 0
	for ok := it.First(); ok; ok = it.Next() {
		if it.Key()[0] != 'o' {
			continue
		}
		records++
		_, closer, err := w.db.Get(toggleOrderKey(slices.Clone(it.Key())))
		if err != nil {
			t.Errorf("%s: %v", describeOrder(it.Key(), it.Value()), err)
			continue
		}
		err = closer.Close()
		if err != nil {
			t.Error(err)
		}
	}
	if records == 0 {
		t.Error("the store has no order of changes")
	}
}

// Revisions from before the order was kept are hashed in the order of keys, and the hash says so.
func TestEtcdHashUnordered(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	w.do(func(wr *Writer) { wr.Put([]byte("z"), nil, 0); wr.Put([]byte("a"), nil, 0) })
	before, err := w.s.EtcdHash(t.Context(), 0, 0)
	if err != nil || !before.Unordered {
		t.Fatalf("%+v, %v", before, err)
	}
	w.do((*Writer).KeepOrder)
	w.compact(2)
	w.deleteAll()
	if after, err := w.s.EtcdHash(t.Context(), 0, 0); err != nil || after.Hash != before.Hash || !after.Unordered {
		t.Fatalf("after a compaction %+v, %v, want %08x", after, err, before.Hash)
	}
	w.do(func(wr *Writer) { wr.Put([]byte("z"), nil, 0); wr.Put([]byte("a"), nil, 0) })
	if h, err := w.s.EtcdHash(t.Context(), 0, 0); err != nil || h.Unordered {
		t.Fatalf("%+v, %v", h, err)
	}
	if _, err := w.s.EtcdHash(t.Context(), 0, 1); !errors.Is(err, ErrCompacted) {
		t.Errorf("a compaction below that of the store: %v", err)
	}
	if _, err := w.s.EtcdHash(t.Context(), 2, 3); !errors.Is(err, ErrFutureRevision) {
		t.Errorf("a compaction above the revision: %v", err)
	}
}

// Checksums of pieces give the checksum of the whole.
func TestCombiner(t *testing.T) {
	r := rand.New(rand.NewSource(1))
	data := make([]byte, 100_000)
	r.Read(data)
	var c crcCombiner
	cuts := []int{0, 0, 1, 2, 1026, len(data)}
	for range 200 {
		cuts = append(cuts, r.Intn(len(data)))
	}
	slices.SortFunc(cuts, cmp.Compare[int])
	sum := uint32(0)
	for i, to := range cuts[1:] {
		piece := data[cuts[i]:to]
		sum = c.append(sum, codec.Checksum(piece), uint32(len(piece)))
	}
	if want := codec.Checksum(data); sum != want {
		t.Errorf("%08x, want %08x", sum, want)
	}
}

// A store that a snapshot has replaced may be closed at any moment, so nothing begins to read it.
func TestHashOfReplacedStore(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	if !w.db.RejectReaders() {
		t.Fatal("somebody reads a new store")
	}
	if _, err := w.s.AnswerHashKV(t.Context(), 0); !errors.Is(err, store.ErrReplaced) {
		t.Errorf("HashKV: %v", err)
	}
}
