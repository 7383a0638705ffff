package archiver

import (
	"cmp"
	"slices"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
)

// pendingPoints are the restore points that are not written yet. There is one for each snapshot in which something has
// changed, so the times of changes to leases, users and roles outlast an outage. After a failed write it is unknown
// whether the segment is there, so the next segment has all its rows again.
type pendingPoints struct {
	list           []pendingPoint
	bytes          int
	records        recordTracker
	lastSnapshotAt time.Duration // when the last snapshot was added; 0 before the first
	clockZero      time.Time     // the wall clock minus the monotonic one, at the last restore point
	exact          ident.Index   // of the last written restore point with its own leases, users and roles
}

type pendingPoint struct {
	point archive.RestorePoint
	rows  []archive.Row // how leases, users and roles differ from the pending restore point before
}

// The limits of the pending restore points, which an outage reaches only without a spool. Beyond them all are dropped. The times of keys are
// still known then, from their rows.
const (
	maxPendingPoints = 1 << 16
	maxPendingBytes  = 32 << 20
)

func (snap *snapshot) restorePoint() archive.RestorePoint {
	return archive.RestorePoint{Time: snap.takenAt, Position: snap.position(), Term: snap.applied.Position.Term}
}

// add queues a restore point for a snapshot, with the changes of leases, users and roles, unless nothing has changed. previous is
// the end of the last segment. If the snapshot before is older than maxGap, or there is none, the point is marked: nobody saw
// when its changes were made. So is the first point after a jump of the wall clock, which shows wall at now.
// A queue that has outgrown its limits is dropped first.
func (s *pendingPoints) add(snap *snapshot, previous archive.Position, wall time.Time, now, maxGap time.Duration) error {
	unwatched := s.lastSnapshotAt == 0 || now-s.lastSnapshotAt > maxGap
	if len(s.list) >= maxPendingPoints || len(s.list) > 1 && s.bytes > maxPendingBytes {
		*s, unwatched = pendingPoints{exact: s.exact}, true
	}
	rows, err := s.records.diff(snap, snap.applied.Position.Index)
	if err != nil {
		s.records = recordTracker{}
		return err
	}
	s.lastSnapshotAt = now
	if n := len(s.list); n > 0 {
		previous = s.list[n-1].point.Position
	}
	point, clockZero := snap.restorePoint(), wall.Round(0).Add(-now)
	s.clockZero = cmp.Or(s.clockZero, clockZero)
	jumped := clockZero.Sub(s.clockZero).Abs() > timetext.MaxSkew
	if !previous.Before(point.Position) || previous.Revision == point.Position.Revision && len(rows) == 0 && !jumped {
		return nil
	}
	if s.clockZero = clockZero; unwatched || jumped {
		point.UncertainSince = point.Position.Index
	}
	s.list = append(s.list, pendingPoint{point, rows})
	s.bytes += sizeOf(rows)
	return nil
}

// rowOverhead is the memory of a row beside its bytes.
const rowOverhead = 100

func sizeOf(rows []archive.Row) (size int) {
	for i := range rows {
		size += len(rows[i].Key) + len(rows[i].Record) + rowOverhead
	}
	return size
}

// upTo returns the queued restore points for a segment from start to lastRevision, and their rows of leases, users and roles. If
// lastRevision falls between two points, the segment ends with a copy of the later one, cut to lastRevision and marked as
// uncertain. The queue is not changed.
func (s *pendingPoints) upTo(snap *snapshot, start archive.Position, lastRevision ident.Revision) (points []archive.RestorePoint, rows []archive.Row) {
	end, exactIndex := start, max(s.exact, 1)
	add := func(next pendingPoint) {
		point := next.point
		if point.FirstRestorable = max(end.Revision+1, snap.completeFrom); point.Position.Revision == end.Revision {
			point.FirstRestorable = end.Revision // nothing but leases, users and roles has changed
		}
		end, points, rows = point.Position, append(points, point), append(rows, next.rows...)
	}
	for _, next := range s.list {
		if next.point.Position.Revision > lastRevision { // the changes up to this restore point fill several segments
			if end.Revision < lastRevision {
				next.point.Position.Revision, next.point.UncertainSince = lastRevision, exactIndex
				add(next)
			}
			return points, rows
		}
		add(next)
		exactIndex = end.Index
	}
	if end.Before(snap.position()) { // only the index has advanced
		add(pendingPoint{point: snap.restorePoint()})
	}
	return points, rows
}

// written drops the pending restore points that a segment has completely.
func (s *pendingPoints) written(end archive.RestorePoint) {
	s.list = slices.DeleteFunc(s.list, func(one pendingPoint) bool {
		gone := !end.Position.Before(one.point.Position)
		if gone {
			s.bytes -= sizeOf(one.rows)
			s.exact = one.point.Position.Index
		}
		return gone
	})
}
