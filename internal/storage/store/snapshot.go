package store

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Snapshot is the whole store as of the end of a batch. It never shows a part of a command.
type Snapshot struct {
	*pebble.Snapshot
	others atomic.Int64 // the number of its users, less one
}

// spilling has the state of the store before a batch that is written in several parts.
type spilling struct {
	sync.Mutex
	before *Snapshot // nil while there is no such batch
}

// Snapshot returns the store as of the last complete batch, without waiting for an incomplete one. It is the way to
// read several records while a member runs. Only readers of keys at a revision may use Pebble directly, because the
// revision hides later changes. The caller closes the result once.
func (db *DB) Snapshot() *Snapshot {
	db.spilling.Lock()
	defer db.spilling.Unlock()
	if s := db.spilling.before; s != nil {
		s.others.Add(1)
		return s
	}
	return &Snapshot{Snapshot: db.NewSnapshot()}
}

// Close releases the snapshot.
func (s *Snapshot) Close() error {
	if s.others.Add(-1) >= 0 {
		return nil
	}
	return s.Snapshot.Close()
}

// HideWrites makes Snapshot return the present state until show is called. The writer calls it before it commits the
// first part of a batch.
func (db *DB) HideWrites() (show func()) {
	s := db.Snapshot()
	db.spilling.set(s)
	return func() {
		db.spilling.set(nil)
		_ = s.Close() // it fails only if it is closed already
	}
}

func (p *spilling) set(s *Snapshot) {
	p.Lock()
	defer p.Unlock()
	p.before = s
}
