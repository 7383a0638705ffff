package mvcc

import (
	"errors"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Prefetch reads the latest versions of keys into the row cache, if it does not know them. A command that changes them
// then need not wait for the disk. Sorted keys are read faster. As with every read, it does not add keys that are
// written at the same time (mvcc.V3), nor very large rows.
func (s *Store) Prefetch(keys [][]byte) error {
	if err := s.db.Enter(); err != nil {
		return err
	}
	defer s.db.Leave()
	rev := s.Revision()
	it, err := openForLookups(s.db, store.FamilyVersion)
	if err != nil {
		return err
	}
	sc := &scan{it: storeCursor{it}, rev: rev}
	for _, key := range keys {
		if s.cache.contains(key) {
			continue
		}
		r := command.Range{Interval: command.Interval{Shape: command.Point, Start: key}}
		if _, _, err = s.readPoint(&r, sc, rev, rev); err != nil {
			break
		}
	}
	return errors.Join(err, closeVersions(it))
}
