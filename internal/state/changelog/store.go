package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// The changelog has a record, in error texts a note, for each Raft entry that changed something. Each member deletes
// its old records on its own, and stores the index up to which it has done so: the floor.

// ErrGone means that a reader asks for records that this store does not have: they were deleted, or
// none were made then.
var ErrGone = errors.New("the changelog records do not go back that far")

// Floor returns the index above which a view of a store has all records. ok is false while nobody reads
// records, because none are made then.
func Floor(view pebble.Reader) (floor ident.Index, ok bool, err error) {
	readers, err := LoadReaders(view)
	if err != nil || len(readers.List) == 0 {
		return 0, false, err
	}
	value, closer, err := view.Get(floorKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return readers.Since, true, nil
	}
	if err != nil {
		return 0, false, store.WrapRead("read the floor of the changelog", err)
	}
	defer closer.Close()
	if len(value) != floorLen || value[0] != version || checksum(floorKey, value[:floorLen-4]) != binary.BigEndian.Uint32(value[floorLen-4:]) {
		return 0, false, fmt.Errorf("%w: the floor is %x", ErrCorrupt, value)
	}
	return max(readers.Since, ident.Index(binary.BigEndian.Uint64(value[1:]))), true, nil
}

// Delete deletes the records up to floor from a member's store, if there are any, and stores the floor in the same
// batch (J3). It may run concurrently with the applier, if floor is not above the applied index. Only one goroutine may
// call it.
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
	value = binary.BigEndian.AppendUint32(value, checksum(floorKey, value))
	err = errors.Join(b.DeleteRange(first, end, nil), b.Set(floorKey, value, nil))
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	return store.WrapRead("delete old changelog records", err)
}

// Read calls visit for the records of all entries after the entry last, in order. A record is valid only during the
// call. The errors are ErrGone, ErrCorrupt, those of visit, and failures of the store.
func Read(view pebble.Reader, last ident.Index, visit func(*Record) error) (err error) {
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
	it, err := view.NewIter(&pebble.IterOptions{LowerBound: AppendKey(nil, last+1), UpperBound: upper})
	if err != nil {
		return store.WrapRead("read the changelog", err)
	}
	defer func() { err = errors.Join(err, store.WrapRead("read the changelog", it.Close())) }()
	for valid := it.First(); valid; valid = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return store.WrapRead("read the changelog", err)
		}
		n, err := Decode(it.Key(), value)
		if err != nil {
			return err
		}
		if err := visit(&n); err != nil {
			return err
		}
	}
	return store.WrapRead("read the changelog", it.Error())
}
