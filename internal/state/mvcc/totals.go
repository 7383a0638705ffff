package mvcc

import "sync/atomic"

// Totals count the operations of a Store since it was opened, those inside transactions included.
// Any goroutine may read them.
type Totals struct {
	Puts     atomic.Int64
	PutBytes atomic.Int64 // total length of the keys and values that were put
	Deletes  atomic.Int64 // requests that deleted at least one key
	Ranges   atomic.Int64
	Txns     atomic.Int64
}

// Totals returns a pointer to the store's counters, not a copy.
func (s *Store) Totals() *Totals { return &s.totals }

// Scanned returns how many records the reads of ranges have visited, those of deleted keys included.
func (s *Store) Scanned() int64 { return s.db.Scanned() }

// Totals returns the counters of the store.
func (w *Writer) Totals() *Totals { return &w.store.totals }
