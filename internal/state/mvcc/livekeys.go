package mvcc

import (
	"cmp"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// AddedKeys returns by how much w has changed the number of live keys, and the sum of their store.KeyWeight.
func (w *Writer) AddedKeys() (keys, bytes int64) { return w.counts.LiveKeys - w.live, w.addedKeyBytes }

// EachLiveKey calls visit for each key that a snapshot has at the revision rev, in order. It reads no values. The key
// is valid during the call. An error of visit ends the loop and is returned.
func EachLiveKey(snapshot store.Reader, rev ident.Revision, visit func(key []byte) error) error {
	it, err := openVersions(snapshot, allKeys)
	if err != nil {
		return err
	}
	sc := scan{it: storeCursor{it}, rev: rev}
	for ok := sc.first(); ok && err == nil; ok = sc.next() {
		err = visit(UserKey(sc.prefix))
	}
	return cmp.Or(err, sc.err(), closeVersions(it))
}
