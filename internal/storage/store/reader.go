package store

import (
	"errors"
	"sync/atomic"

	"holdfast/internal/lib/wakeup"
)

// ErrReplaced means that a snapshot from another member has replaced this store, and that the store
// is closed. The caller can read from the current store instead.
var ErrReplaced = errors.New("the store was replaced by a snapshot from another member; ask again")

// readers counts the users of a store that keep it open when another store takes its place, or when its member stops.
type readers struct {
	// n is the number of readers. It is negative once the store admits no more readers.
	n atomic.Int64
	// none gets a value when n has fallen to 0. It has room for one.
	none chan struct{}

	placeholder atomic.Bool // see MarkPlaceholder
}

const readersRejected = -1 << 62

// Enter registers a reader. The reader calls Leave when it has closed its iterators and snapshots.
// The error is ErrReplaced.
func (db *DB) Enter() error {
	if db.readers.n.Add(1) > 0 {
		return nil
	}
	db.readers.n.Add(-1)
	return ErrReplaced
}

// MarkPlaceholder makes EnterForKeys fail. It is for a store that has the revision of a member, but not its keys.
func (db *DB) MarkPlaceholder() { db.readers.placeholder.Store(true) }

// EnterForKeys is Enter for a reader of keys. A call that was admitted before the member gave up its store may come
// here afterwards, and must not take the placeholder for a store in which all keys are deleted.
func (db *DB) EnterForKeys() error {
	if db.readers.placeholder.Load() {
		return ErrReplaced
	}
	return db.Enter()
}

// Leave ends the registration made by Enter.
func (db *DB) Leave() {
	if db.readers.n.Add(-1) == 0 {
		wakeup.Signal(db.readers.none)
	}
}

// RejectReaders makes later calls of Enter fail, if there is no reader at the moment. It reports whether Enter
// fails from now on; the store may then be closed.
func (db *DB) RejectReaders() bool {
	return db.readers.n.CompareAndSwap(0, readersRejected) || db.readers.n.Load() < 0
}

// AwaitReaders waits until there is no reader, and makes later calls of Enter fail. It does not wait after a failure
// has ended one of Pebble's goroutines: a reader may then wait forever, and Close leaves the files open.
func (db *DB) AwaitReaders() {
	for !db.RejectReaders() && !db.monitor.cannotClose.Load() {
		<-db.readers.none
	}
}
