package mvcc

import (
	"bytes"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// etcd numbers the changes of a revision from 0 (the sub revision), and its hash and its snapshots contain these
// numbers. The history (a record for each change) has them too, but a compaction deletes the history. So each version
// whose sub is not 0 gets a record that is deleted with the version:
//
//	'o' key 0x00 ^revision(8, big endian) 0x09 -> number of the change (4, big endian)
//
// The version itself has the same key with 'v' in place of 'o'. After a crash, releases up to 0.7.0 could leave such a
// record without its version. It has no effect then, and Rewrite deletes it.

// appendOrderKey appends the 'o' key of a version.
func appendOrderKey(dst, key []byte, rev ident.Revision) []byte {
	start := len(dst)
	dst = appendVersionKey(dst, key, rev)
	dst[start] = store.FamilyOrder
	return dst
}

// toggleOrderKey turns the 'v' key of a version into its 'o' key, in place, or back.
func toggleOrderKey(key []byte) []byte {
	key[0] ^= store.FamilyVersion ^ store.FamilyOrder
	return key
}

func appendSub(dst []byte, sub uint32) []byte {
	return binary.BigEndian.AppendUint32(dst, sub)
}

// unorderedRevisions is the range (after, until] of revisions whose versions have no 'o' records, because the cluster
// wrote them in an older machine version (the rules by which all members apply entries). All members have the same
// range. It is empty in a store that an Importer has filled.
type unorderedRevisions struct {
	after, until ident.Revision
}

// open reports whether revisions are still written without 'o' records.
func (u unorderedRevisions) open() bool { return u.until == latest }

func (u unorderedRevisions) has(rev ident.Revision) bool { return rev > u.after && rev <= u.until }

// unorderedKey holds the range as version (1) | after (8) | until (8) | crc32c (4), big endian. A
// store without this record has always been written without 'o' records.
var unorderedKey = store.AppendKey(nil, store.FamilyMeta, "mvcc/unordered")

func (u unorderedRevisions) encode() []byte {
	return codec.Seal(codec.AppendUint64s([]byte{1}, uint64(u.after), uint64(u.until)))
}

// readUnordered reads the range of revisions that were written without storing sub revisions. A store without the
// record has never stored them, so the range covers all revisions.
func readUnordered(from store.Reader) (unorderedRevisions, error) {
	b, found, err := store.Get(from, unorderedKey, "read which revisions have no order")
	if !found {
		return unorderedRevisions{until: latest}, err
	}
	r := codec.Open(b, 1)
	u := unorderedRevisions{ident.Revision(r.Uint64()), ident.Revision(r.Uint64())}
	return u, store.CheckRecord(&r, "the record of revisions without order is damaged")
}

// KeepOrder makes w and all later Writers write 'o' records, from the next revision on. Further
// calls do nothing. The machine calls it before the first entry of the version that has them.
func (w *Writer) KeepOrder() {
	if !w.unordered.open() {
		return
	}
	w.unordered.until = max(w.revision, w.unordered.after)
	w.batch.Set(unorderedKey, w.unordered.encode())
}

// recordOrder stores the sub revision of a put beside its version, because etcd's hash needs it after the history is
// compacted. Sub revision 0 needs no record, nor does a cluster that does not store them yet. A delete removes the
// record that an earlier change of the key in this command (repeated) may have left.
func (w *Writer) recordOrder(p pendingWrite, repeated bool) {
	if w.unordered.open() || p.sub == 0 {
		return
	}
	w.key = appendOrderKey(w.key[:0], p.row.Key(), p.row.Mod)
	if !p.deleted {
		w.store.lastOrdered.Store(int64(p.row.Mod))
		w.record = appendSub(w.record[:0], p.sub)
		w.batch.Set(w.key, w.record)
	} else if repeated {
		w.batch.Delete(w.key)
	}
}

// orderWalk finds the 'o' records of versions that are asked for in the order of their keys.
type orderWalk struct {
	it    *pebble.Iterator
	found bool
	key   []byte
}

func newOrderWalk(r store.Reader) (*orderWalk, error) {
	it, err := r.NewIter(store.FamilyOptions(store.FamilyOrder))
	if err != nil {
		return nil, store.WrapRead("open an iterator over the order of changes", err)
	}
	return &orderWalk{it: it, found: it.First()}, nil
}

// decode returns the row of the version of key at revision mod, and the number of the change that put it.
func (o *orderWalk) decode(key []byte, mod ident.Revision, value []byte) (Row, uint32, error) {
	row, err := decodeVersion(value, key, mod)
	if err != nil {
		return Row{}, 0, err
	}
	sub, err := o.sub(key, mod)
	return row, sub, err
}

// find returns the key of the record of the version of key at revision mod, or nil if it has none. The result is valid
// until the next call. Versions must be asked for in the order of the store, because the iterator only moves forward.
func (o *orderWalk) find(key []byte, mod ident.Revision) ([]byte, error) {
	o.key = appendOrderKey(o.key[:0], key, mod)
	const steps = 4 // up to this many steps are cheaper than a seek
	for i := 0; o.found && store.Compare(o.it.Key(), o.key) < 0; i++ {
		if i < steps {
			o.found = o.it.Next()
		} else {
			o.found = o.it.SeekGE(o.key)
		}
	}
	if !o.found || !bytes.Equal(o.it.Key(), o.key) {
		return nil, store.WrapRead("read the order of changes", o.it.Error())
	}
	return o.key, nil
}

// sub returns the sub revision of a version, or 0 if none is stored. The arguments are those of find.
func (o *orderWalk) sub(key []byte, mod ident.Revision) (uint32, error) {
	if record, err := o.find(key, mod); record == nil {
		return 0, err
	}
	value, err := o.it.ValueAndErr()
	if err != nil {
		return 0, store.WrapRead("read the order of changes", err)
	}
	if len(value) != 4 {
		return 0, corrupt("the order of a change at %x is damaged", o.key)
	}
	return binary.BigEndian.Uint32(value), nil
}

// renew replaces the iterator, so that Pebble can remove the tables that it keeps. The walk stays at its record, so it
// never steps over the same deletions twice. It may miss records that were written after it began.
func (o *orderWalk) renew(r store.Reader) error {
	if err := o.it.Error(); err != nil {
		return store.WrapRead("read the order of changes", err)
	}
	it, err := r.NewIter(store.FamilyOptions(store.FamilyOrder))
	if err != nil {
		return store.WrapRead("open an iterator over the order of changes", err)
	}
	o.found = o.found && it.SeekGE(o.it.Key())
	o.close()
	o.it = it
	return nil
}

func (o *orderWalk) close() { _ = o.it.Close() }

// orderSearch finds the 'o' records of versions that CompactStep deletes or Rewrite copies. Few versions have one, and deletions
// for the others would slow down later readers. Unlike orderWalk, it never steps over the deletions of earlier
// compactions. It sees the versions that were published when it was opened.
type orderSearch struct {
	it   *pebble.Iterator
	last ident.Revision // later versions have no record
	key  []byte
}

func (s *Store) newOrderSearch() (*orderSearch, error) {
	it, err := openForLookups(s.db, store.FamilyOrder)
	if err != nil {
		return nil, err
	}
	return &orderSearch{it: it, last: ident.Revision(s.lastOrdered.Load())}, nil
}

// find returns the key of the record that holds the sub revision of a version, or nil if it has none. version is the
// version's key in the store, and rev its revision. The result is valid until the next call.
func (o *orderSearch) find(version []byte, rev ident.Revision) ([]byte, error) {
	if rev > o.last {
		return nil, nil
	}
	o.key = toggleOrderKey(append(o.key[:0], version...))
	if o.it.SeekPrefixGE(o.key) && bytes.Equal(o.it.Key(), o.key) {
		return o.key, nil
	}
	return nil, o.it.Error()
}

// copy adds to b the record that holds the sub revision of a version, if it has one. The arguments are those of find.
func (o *orderSearch) copy(b *pebble.Batch, version []byte, rev ident.Revision) error {
	record, err := o.find(version, rev)
	if record == nil {
		return err
	}
	sub, err := o.it.ValueAndErr()
	if err != nil {
		return err
	}
	return b.Set(record, sub, nil)
}

func (o *orderSearch) close() { _ = o.it.Close() }
