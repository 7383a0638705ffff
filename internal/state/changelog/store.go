package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// The changelog has a record, in error texts a note, for each Raft entry that changed something. Each member deletes
// its old records on its own, and stores the index up to which it has done so: the floor.

// ErrGone means that a reader asks for records that this store does not have: they were deleted, or
// none were made then.
var ErrGone = errors.New("the changelog records do not go back that far")

// Floor returns the Raft index above which a view of a store has all changelog records: where recording began, or up to
// where this member has deleted them. ok is false while no member reads the changelog, because none is written then.
func Floor(view store.Reader) (floor ident.Index, ok bool, err error) {
	readers, err := LoadReaders(view)
	if err != nil || len(readers.List) == 0 {
		return 0, false, err
	}
	value, found, err := store.Get(view, floorKey, "read the floor of the changelog")
	if !found {
		return readers.Since, err == nil, err
	}
	r := openKeyed(floorKey, value)
	if floor = ident.Index(r.Uint64()); !r.Done() {
		return 0, false, fmt.Errorf("%w: the floor is %x", ErrCorrupt, value)
	}
	return max(readers.Since, floor), true, nil
}

// Delete deletes this member's changelog records up to the Raft index floor, if there are any, and stores that index in
// the same batch (J3). It may run while entries are applied, if floor is not above the applied index. Only one
// goroutine may call it.
func Delete(db *store.DB, floor ident.Index) error {
	first, end := AppendKey(nil, 0), AppendKey(nil, floor+1)
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: first, UpperBound: end})
	if err != nil {
		return store.WrapRead("find old changelog records", err)
	}
	any := it.First()
	if err := it.Close(); err != nil || !any {
		return store.WrapRead("find old changelog records", err)
	}
	b := db.NewBatch()
	defer b.Close()
	value := binary.BigEndian.AppendUint64([]byte{version}, uint64(floor))
	value = binary.BigEndian.AppendUint32(value, codec.Checksum(floorKey, value))
	err = errors.Join(b.DeleteRange(first, end, nil), b.Set(floorKey, value, nil))
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	return store.WrapRead("delete old changelog records", err)
}

// Read calls visit for the records of all entries after the entry last, in order. A record is valid only during the
// call. The errors are ErrGone, ErrCorrupt, those of visit, and failures of the store.
func Read(view store.Reader, last ident.Index, visit func(*Record) error) error {
	floor, ok, err := Floor(view)
	switch {
	case err != nil:
		return err
	case !ok:
		return ErrGone
	case last < floor:
		return fmt.Errorf("%w: they begin after entry %d, but the request is for those after entry %d", ErrGone, floor, last)
	}
	_, upper := store.FamilyBounds(store.FamilyChangelog)
	bounds := &pebble.IterOptions{LowerBound: AppendKey(nil, last+1), UpperBound: upper}
	return store.Walk(view, bounds, "read the changelog", func(key, value []byte) error {
		n, err := Decode(key, value)
		if err != nil {
			return err
		}
		return visit(&n)
	})
}
