package archiver

import (
	"slices"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
)

// A view is a snapshot of the store, and a part is a file of changes. A moment is a revision and log index with its
// time. Its From is the first restorable revision since the moment before. Since flags changes of unknown time.

// samples are the moments that are not written yet. There is one for each view in which something has changed, so the times of
// changes to leases, users and roles outlast an outage. Of a file whose writing has failed it is not known whether it is there. The
// next file has all its rows again.
type samples struct {
	list       []sample
	bytes      int
	records    recordTracker
	lastViewAt time.Duration // when the last view was added; 0 before the first
	exact      ident.Index   // of the last written moment with its own leases, users and roles
}

type sample struct {
	moment archive.Moment
	rows   []archive.Row // how leases, users and roles differ from the sample before
}

// The limits of the samples, which an outage reaches only without a spool. Beyond them all are dropped. The times of keys are
// still known then, from their rows.
const (
	maxSamples     = 1 << 16
	maxSampleBytes = 32 << 20
)

func (v *view) moment() archive.Moment {
	return archive.Moment{Wall: v.wall, Point: v.point(), Term: v.applied.Position.Term}
}

// add adds a sample for a view. at is the end of what was written. If the previous view is older than maxGap, or there is none, the time of
// the changes between the two is unknown.
func (s *samples) add(v *view, at archive.Point, now, maxGap time.Duration) error {
	unwatched := s.lastViewAt == 0 || now-s.lastViewAt > maxGap
	if len(s.list) >= maxSamples || len(s.list) > 1 && s.bytes > maxSampleBytes {
		*s, unwatched = samples{exact: s.exact}, true
	}
	rows, err := s.records.diff(v, v.applied.Position.Index)
	if err != nil {
		s.records = recordTracker{}
		return err
	}
	s.lastViewAt = now
	if n := len(s.list); n > 0 {
		at = s.list[n-1].moment.Point
	}
	m := v.moment()
	if !at.Before(m.Point) || at.Revision == m.Point.Revision && len(rows) == 0 {
		return nil
	}
	if unwatched {
		m.Since = m.Point.Index
	}
	s.list = append(s.list, sample{m, rows})
	s.bytes += sizeOf(rows)
	return nil
}

func sizeOf(rows []archive.Row) (size int) {
	const overhead = 100 // of a row in memory
	for i := range rows {
		size += len(rows[i].Key) + len(rows[i].Record) + overhead
	}
	return size
}

// upTo returns the moments of a part that begins after a point and ends with a revision, and its rows of leases, users and roles.
func (s *samples) upTo(v *view, after archive.Point, to ident.Revision) (moments []archive.Moment, rows []archive.Row) {
	last, exact := after, max(s.exact, 1)
	add := func(m archive.Moment) {
		if m.From = max(last.Revision+1, v.completeFrom); m.Point.Revision == last.Revision {
			m.From = last.Revision // nothing but leases, users and roles has changed
		}
		last, moments = m.Point, append(moments, m)
	}
	for _, next := range s.list {
		m := next.moment
		if m.Point.Revision > to {
			if last.Revision < to { // the changes up to this sample fill several parts
				m.Point.Revision, m.Since = to, exact
				add(m)
				rows = append(rows, next.rows...)
			}
			return moments, rows
		}
		add(m)
		rows, exact = append(rows, next.rows...), m.Point.Index
	}
	if last.Before(v.point()) {
		add(v.moment())
	}
	return moments, rows
}

// written drops the samples that a part has completely.
func (s *samples) written(end archive.Moment) {
	s.list = slices.DeleteFunc(s.list, func(one sample) bool {
		gone := !end.Point.Before(one.moment.Point)
		if gone {
			s.bytes -= sizeOf(one.rows)
			s.exact = one.moment.Point.Index
		}
		return gone
	})
}
