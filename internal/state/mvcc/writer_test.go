package mvcc

import (
	"strconv"
	"testing"
)

// Batches of a similar size share one map. After a much larger batch, the small ones get a new map.
func TestSparseMapIsNotReused(t *testing.T) {
	var s Store
	for i, batch := range []struct {
		rows int
		kept bool
	}{
		{0, true},
		{10 * sparseFactor, true},
		{10, true},
		{9, false},
		{9, true},
		{spareRows + 1, false},
		{1, true},
	} {
		w := Writer{rows: map[string]pendingWrite{}}
		for row := range batch.rows {
			w.rows[strconv.Itoa(row)] = pendingWrite{}
		}
		s.spare.rows = nil
		s.recycleBuffers(&w)
		if kept := s.spare.rows != nil; kept != batch.kept || len(s.spare.rows) > 0 {
			t.Errorf("batch %d of %d rows: kept is %v, with %d rows", i, batch.rows, kept, len(s.spare.rows))
		}
	}
}
