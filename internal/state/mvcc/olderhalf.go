package mvcc

import "holdfast/internal/lib/ident"

// Gain estimates what a compaction would free.
type Gain struct {
	Revision ident.Revision // of the compaction
	Share    float64        // of the store, from 0 to 1
	Bytes    int64          // of disk space
}

// OlderHalf returns the compaction that discards the older half of the history, but goes no further than limit. The
// half is one of bytes, because revisions differ in size, and a restore skips many. The Gain is zero if there is
// nothing to discard. OlderHalf reads no table. The error is a failure of the store.
func (s *Store) OlderHalf(limit ident.Revision) (Gain, error) {
	used, err := s.Space()
	compacted, c := s.Compacted(), s.Counts()
	to := min(s.replaced.middle(compacted), limit)
	_, history := s.replaced.split(compacted)
	_, younger := s.replaced.split(to)
	if err != nil || to <= compacted || younger >= history {
		return Gain{}, err
	}
	// The sizes of versions are from before compression. So only their ratio is used, and applied to the files.
	withOverhead := used.Retained - c.LiveBytes - c.LiveKeys*versionOverhead
	whole := used.Retained + used.Garbage + used.Pinned
	share := float64(history-younger) / float64(history) * float64(withOverhead) / float64(whole)
	return Gain{Revision: to, Share: share, Bytes: int64(share * float64(used.Files))}, nil
}

// middle returns the first known revision up to which half of the bytes that were replaced after from were replaced.
func (r *replacedBytes) middle(from ident.Revision) ident.Revision {
	r.mu.Lock()
	defer r.mu.Unlock()
	half := (r.upTo(from) + r.now.bytes + 1) / 2
	for _, sum := range r.sums {
		if sum.bytes >= half {
			return sum.revision
		}
	}
	return r.now.revision
}
