package keyspace

import (
	"context"
	"time"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// Progress is the progress of a scan.
type Progress struct {
	Searched int64 // keys that were looked at
	All      int64 // about how many there are; 0 if that is not known
}

const reportInterval = 250 * time.Millisecond

// scan calls visit for the keys under a prefix that are not below from, until it returns false. It calls report several times a
// second; an error of report ends the scan.
//
// A caller who may read only some keys does not get the total, because it would count the others.
func (s *Source) scan(ctx context.Context, prefix, from []byte, visit func(mvcc.Row) bool, report func(Progress) error) (Progress, error) {
	var progress Progress
	var err error
	if s.Readable.Cover(command.Interval{Shape: command.From, Start: []byte{0}}) {
		if progress.All, err = s.View.EstimateKeys(command.PrefixInterval(prefix)); err != nil {
			return progress, err
		}
	}
	r, err := s.open(ctx, prefix)
	if err != nil {
		return progress, err
	}
	defer r.close()
	reportedAt := time.Now()
	for ok := r.seek(from); ok; ok = r.next() {
		progress.Searched++
		if !visit(r.walk.Row()) {
			return progress, nil
		}
		if progress.Searched%throttleSteps == 0 && time.Since(reportedAt) >= reportInterval {
			if progress.All > 0 {
				progress.All = max(progress.All, progress.Searched)
			}
			if err := report(progress); err != nil {
				return progress, err
			}
			reportedAt = time.Now()
		}
	}
	return progress, r.err()
}
