// Package revtime maps a member's recent revisions to wall-clock times, and back.
//
// The times are those of the log entries, by the clock of the leader that made them. They are kept in
// memory only. History, console and archive show them; no response of the etcd API depends on them.
package revtime

import (
	"slices"
	"sync"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
	"holdfast/internal/state/machine"
)

// Index holds the times of the revisions that a member has applied since its start. The zero value
// knows no revision. Its methods may be called from any goroutine.
type Index struct {
	mu     sync.Mutex
	before ident.Revision // nothing is known about this revision and earlier ones
	list   []second       // in order
	begun  time.Time      // the store had the revision in before from then on; zero if that is unknown
	offset int64          // the wall clock minus the cluster time, at the last revision
}

// Begin records the revision with which the member starts. Call it before the node runs.
func (t *Index) Begin(revision ident.Revision, now time.Time) { t.before, t.begun = revision, now }

// OnApplied records the revisions of a batch. Register it in node.Config.OnApplied.
func (t *Index) OnApplied(p *machine.Pending) {
	for _, made := range p.RevisionTimes() {
		t.put(made.From, made.Revision, made.Wall, made.Elapsed)
	}
}

// second is the last revision of one second.
type second struct {
	revision ident.Revision
	wall     int64 // of its entry, in Unix nanoseconds
	steady   bool  // the wall clock has kept pace with the cluster time since the previous item
}

// maxSeconds is how many seconds with changes are remembered. With more, the oldest quarter is forgotten.
const maxSeconds = 128 << 10

// put records that the store went from one revision to another at the time wall, in Unix nanoseconds, and at the
// cluster time elapsed. The index keeps only the last revision of each second, and forgets the oldest quarter
// when it is full.
func (t *Index) put(from, to ident.Revision, wall, elapsed int64) {
	if from == to || wall == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	n := len(t.list)
	switch {
	case n == 0:
		t.before = from
	case t.list[n-1].revision != from: // a snapshot has replaced the store
		t.before, t.begun, t.list, n = from, time.Time{}, t.list[:0], 0
	case t.list[n-1].wall-wall <= int64(timetext.MaxSkew):
		wall = max(wall, t.list[n-1].wall) // the clock of a new leader may be behind
	}
	steady := time.Duration(wall-elapsed-t.offset).Abs() <= timetext.MaxSkew
	t.offset = wall - elapsed
	if n > 0 && t.list[n-1].wall/int64(time.Second) == wall/int64(time.Second) {
		t.list[n-1] = second{to, wall, t.list[n-1].steady}
		return
	}
	if n == maxSeconds {
		last := t.list[n/4-1]
		t.before, t.begun, t.list = last.revision, time.Unix(0, last.wall), slices.Delete(t.list, 0, n/4)
	}
	t.list = append(t.list, second{to, wall, steady})
}

// MadeAt returns when a revision was made, to the second. ok is false if this member does not
// remember it: it knows the time of what it has applied since its start.
func (t *Index) MadeAt(revision ident.Revision) (at time.Time, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i, _ := slices.BinarySearchFunc(t.list, revision, func(s second, r ident.Revision) int { return int(s.revision - r) })
	if revision <= t.before || i == len(t.list) {
		return time.Time{}, false
	}
	return time.Unix(0, t.list[i].wall).Truncate(time.Second), true
}

// RevisionAt returns the last revision that was made by a time, and when it was made. The revision is 0
// if this member does not remember it. The error is timetext.ErrAmbiguous.
func (t *Index) RevisionAt(by time.Time) (revision ident.Revision, at time.Time, err error) {
	t.mu.Lock()
	list, last := slices.Clone(t.list), timetext.Record{Time: t.begun.Round(0), Revision: int64(t.before)} // the applier must not wait for the search
	t.mu.Unlock()
	search := timetext.Search{Time: by}
	if len(list) == 0 || last.Time.Before(time.Unix(0, list[0].wall)) { // entries that were replayed are older than the start
		search.Add(last)
	}
	for _, s := range list {
		last = timetext.Record{Time: time.Unix(0, s.wall), Revision: int64(s.revision), Steady: s.steady}
		search.Add(last)
	}
	search.Add(timetext.Record{Time: time.Now().Round(0), Revision: last.Revision, Steady: true})
	span, err := search.Result()
	if span.From.Revision == last.Revision {
		span.From = last
	}
	return ident.Revision(span.From.Revision), span.From.Time, err
}
