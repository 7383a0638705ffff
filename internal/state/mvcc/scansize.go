package mvcc

import (
	"cmp"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// ScanSize returns about how many records a scan of iv would step over now, and the bytes of its rows. Deleted keys
// count for as long as they slow a scan down. It stops as soon as enough reports true for the sums so far.
func (s *Store) ScanSize(iv command.Interval, enough func(records, bytes int) bool) (records, bytes int, err error) {
	if err := s.db.Enter(); err != nil {
		return 0, 0, err
	}
	defer s.db.Leave()
	rev := s.Revision()
	opened, err := openVersions(s.db, iv)
	if err != nil {
		return 0, 0, err
	}
	it := storeCursor{opened}
	// This scan skips every known span, however small. It remembers none, because it does not look for live keys.
	sc := s.newScan(opened, iv, rev)
	if sc.skipper != nil {
		sc.skipper.worthwhile = 0
	}
	for ok := sc.firstRecord(); ok; ok = sc.nextRecord() {
		records++
		if stored := it.ValueLen(); enough(records, bytes+stored) {
			bytes += stored // a large value is never fetched
			break
		}
		var row []byte
		if row, err = it.ValueAndErr(); err != nil {
			break
		}
		bytes += unpackedLen(row)
	}
	// Pebble hides the records that a sweep has deleted, but steps over them until it has merged their tables.
	records = max(records, it.Steps())
	return records, bytes, cmp.Or(store.WrapRead("read the value of a key", err), closeVersions(it))
}
