package keyspace

import (
	"context"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// growthSamples is how many revisions Growth looks at. It reads their values, so they are few.
const growthSamples = 200

// Growth estimates the bytes by which the keys under a prefix have grown after a revision, as far as the history
// reaches. live counts their latest versions, and stored all versions. Keys that are deleted by now do not count.
func (s *Source) Growth(ctx context.Context, prefix []byte, since ident.Revision) (live, stored *Traffic, err error) {
	since = min(max(since, s.View.Compacted(), 1), s.View.Revision())
	samples := map[string]int64{}
	_, every, err := s.View.SampleChanges(ctx, since, growthSamples, func(key []byte) { samples[string(key)]++ })
	if err != nil {
		return nil, nil, err
	}
	live, stored = s.Traffic(prefix), s.Traffic(prefix)
	for name, count := range samples {
		key, changes := command.NewInterval([]byte(name), nil), count*every
		now, err := s.rowAt(ctx, key, s.View.Revision())
		if err != nil {
			return nil, nil, err
		}
		if !now.Exists() {
			continue
		}
		before, err := s.rowAt(ctx, key, since)
		if err != nil {
			return nil, nil, err
		}
		stored.Add(key, changes*int64(len(now.Encoded)))
		// Each change stands for its part of the key's growth, so a key that is rewritten often counts only once.
		versions := now.Version
		if before.Create == now.Create {
			versions -= before.Version
		}
		if grown := int64(len(now.Encoded) - len(before.Encoded)); grown > 0 {
			live.Add(key, changes*grown/max(versions, 1))
		}
	}
	return live, stored, nil
}

// rowAt returns the row of a single key at a revision, or the zero Row.
func (s *Source) rowAt(ctx context.Context, key command.Interval, at ident.Revision) (found mvcc.Row, err error) {
	err = s.View.EachKey(ctx, key, at, func(row mvcc.Row) error {
		found = row
		return nil
	})
	return found, err
}

// Dominant returns the longest prefix or key that has more than half of the whole count. Without one, it returns the
// busiest. The result is zero if nothing was counted.
func (t *Traffic) Dominant(delimiter []byte) (found Busy) {
	const maxDepth = 16
	var total int64
	for _, times := range t.times {
		total += times
	}
	for i, b := range t.Busiest(delimiter, maxDepth) {
		if i == 0 || b.Times > total/2 && len(b.Name) > len(found.Name) {
			found = b
		}
	}
	return found
}
