package mvcc

import (
	"bytes"
	"sort"
	"strings"
	"sync"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// rangeCounts holds the number of live keys in parts of the key space, called segments. With it an
// answer can say how many keys an interval has without a scan.
//
// It starts as one segment with the number of all keys, which the store counts anyway. A read that has to count keys by
// a scan enters the result here. The scan sets boundaries at its start, at its end and at regular distances in between,
// and a new segment begins at each of them. So the boundaries of segments match the intervals that clients ask for
// repeatedly, and an interval that is asked for once costs no more than a scan.
//
// The counts are those of the published revision, the newest that reads may see. rangeCounts also keeps the latest
// deltas, with their revisions. A delta is the creation or deletion of a key. They let a read at a slightly older
// revision compute the count at that revision, and let the result of a scan be entered as of now.
//
// The same deltas keep the empty spans right, which let scans seek past deleted keys; see skipper.go.
//
// Its memory is bounded by maxSegments, maxEmptySpans, maxDeltas and maxDeltaBytes, for any number of keys.
type rangeCounts struct {
	spacing int64 // minimum number of keys between two boundaries of a scan
	mu      struct {
		sync.Mutex
		revision   ident.Revision // revision of the counts
		keys       int64          // all live keys
		segments   []segment      // in key order; each ends where the next begins
		empty      emptySpans     // they have no live key at revision
		deltas     []countDelta   // in revision order: all deltas above since
		deltaBytes int            // total length of the keys in deltas
		since      ident.Revision
	}
}

// segment is a part of the key space. The first segment begins at the empty key, which sorts before all others.
type segment struct {
	start string
	keys  int64 // number of live keys, or uncounted
}

const uncounted = -1

// countDelta is the creation (by is 1) or deletion (by is -1) of a key.
type countDelta struct {
	revision ident.Revision
	key      string
	by       int64
}

const (
	maxSegments      = 4096
	maxDeltas        = 8192
	maxDeltaBytes    = 1 << 20
	maxBoundaryBytes = 1 << 10 // no segment begins at a longer key, and no empty span begins or ends at one
)

// newRangeCounts returns the rangeCounts of a store that has this number of live keys at rev.
func newRangeCounts(keys int64, rev ident.Revision, spacing int64) *rangeCounts {
	t := &rangeCounts{spacing: spacing}
	t.reset(keys, rev)
	return t
}

// reset returns t to one segment with the number of all keys.
func (t *rangeCounts) reset(keys int64, rev ident.Revision) {
	m := &t.mu
	m.segments, m.keys, m.revision = []segment{{keys: keys}}, keys, rev
	m.deltas, m.deltaBytes, m.since = nil, 0, rev
	m.empty = nil
}

// publish updates the cached counts with the key creations and deletions (deltas) of a batch, which leaves liveKeys
// keys at rev. It runs before readers can see rev. If the batch was too large to list them (complete is false), only
// the total is kept. The deltas' keys are copied.
func (t *rangeCounts) publish(deltas []countDelta, complete bool, liveKeys int64, rev ident.Revision) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.mu
	if !complete {
		t.reset(liveKeys, rev)
		return
	}
	m.revision, m.keys = rev, liveKeys
	for _, u := range deltas {
		u.key = strings.Clone(u.key)
		m.deltaBytes += len(u.key)
		if s := &m.segments[t.find(u.key)]; s.keys != uncounted {
			s.keys += u.by
		}
		if u.by > 0 {
			m.empty.cut(u.key)
		}
		m.deltas = append(m.deltas, u)
	}
	t.trimDeltas()
}

// trimDeltas bounds the list of recent key creations and deletions. If it exceeds a limit, the newest stay, up to half
// of the limits. Counts at revisions before the dropped ones can then no longer be computed.
func (t *rangeCounts) trimDeltas() {
	m := &t.mu
	if len(m.deltas) <= maxDeltas && m.deltaBytes <= maxDeltaBytes {
		return
	}
	for len(m.deltas) > maxDeltas/2 || m.deltaBytes > maxDeltaBytes/2 {
		m.since = m.deltas[0].revision
		m.deltaBytes -= len(m.deltas[0].key)
		m.deltas = m.deltas[1:]
	}
	m.deltas = append([]countDelta(nil), m.deltas...)
}

// oldest returns the oldest revision for which count has an answer at the moment.
func (t *rangeCounts) oldest() ident.Revision {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.since
}

// find returns the index of the segment that contains key.
func (t *rangeCounts) find(key string) int {
	s := t.mu.segments
	return sort.Search(len(s), func(i int) bool { return s[i].start > key }) - 1
}

// end returns the end of segment i, or nil for the end of all keys.
func (t *rangeCounts) end(i int) []byte {
	if i+1 == len(t.mu.segments) {
		return nil
	}
	return []byte(t.mu.segments[i+1].start)
}

// gap is the part [from, to) of an interval whose number of keys rangeCounts does not know. It lies
// within one segment, described by around. A nil to stands for the end of all keys.
type gap struct {
	from, to []byte
	around   struct {
		from, to []byte
		keys     int64 // at the revision of the read, or uncounted
	}
}

// count returns the number of keys in [from, to) at rev, from the counts cached for segments of the key space. gaps are
// the parts left for the caller to scan: uncounted segments, and those that the interval cuts. Changes after rev are
// subtracted; ok is false if they are no longer known. A nil to means no end.
func (t *rangeCounts) count(from, to []byte, rev ident.Revision) (keys int64, gaps []gap, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.mu
	if rev < m.since || rev > m.revision {
		return 0, nil, false
	}
	i := t.find(string(from))
	for ; i < len(m.segments) && (to == nil || m.segments[i].start < string(to)); i++ {
		s := &m.segments[i]
		cutAtStart := s.start < string(from)
		cutAtEnd := to != nil && (i+1 == len(m.segments) || m.segments[i+1].start > string(to))
		if s.keys != uncounted && !cutAtStart && !cutAtEnd {
			keys += s.keys
			continue
		}
		g := gap{from: []byte(s.start), to: t.end(i)}
		g.around.from, g.around.to, g.around.keys = g.from, g.to, s.keys
		if s.keys != uncounted {
			g.around.keys -= t.deltaSince(g.from, g.to, rev)
		}
		if cutAtStart {
			g.from = from
		}
		if cutAtEnd {
			g.to = to
		}
		gaps = append(gaps, g)
	}
	keys -= t.deltaSince(from, to, rev)
	for _, g := range gaps {
		keys += t.deltaSince(g.from, g.to, rev)
	}
	return keys, gaps, true
}

// deltaSince returns by how much the number of keys in [from, to) has grown since rev.
func (t *rangeCounts) deltaSince(from, to []byte, rev ident.Revision) (by int64) {
	for i := len(t.mu.deltas) - 1; i >= 0 && t.mu.deltas[i].revision > rev; i-- {
		if u := &t.mu.deltas[i]; u.key >= string(from) && (to == nil || u.key < string(to)) {
			by += u.by
		}
	}
	return by
}

// segmentBuilder collects the segments that a counting scan has found: one at its start, and the
// next one whenever a segment has reached segmentKeys keys.
type segmentBuilder struct {
	segmentKeys int64
	found       []segment
}

func (m *segmentBuilder) begin(from []byte, every int64) {
	m.segmentKeys, m.found = every, []segment{{start: string(from)}}
}

// add counts the next key of the scan, and begins a new segment at it if the last one is full.
func (m *segmentBuilder) add(key []byte) {
	last := &m.found[len(m.found)-1]
	if last.keys >= m.segmentKeys && len(key) <= maxBoundaryBytes {
		m.found = append(m.found, segment{string(key), 1})
	} else {
		last.keys++
	}
}

// insert caches the counts that a scan at rev has found up to to (nil for no end), corrected by the changes since rev.
// The segment of the key space that contains the scan is split into the segments found and what is left on each side. A
// result that adds nothing, or has few keys in the middle of a segment, is dropped.
func (t *rangeCounts) insert(walk segmentBuilder, to []byte, rev ident.Revision) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.mu
	found := walk.found
	from := found[0].start
	i := t.find(from)
	end := t.end(i)
	if rev < m.since || end != nil && (to == nil || string(end) < string(to)) || max(len(from), len(to)) > maxBoundaryBytes {
		return // the deltas since rev are gone, or another read has split the segment
	}
	for j := len(m.deltas) - 1; j >= 0 && m.deltas[j].revision > rev; j-- {
		if u := &m.deltas[j]; u.key >= from && (to == nil || u.key < string(to)) {
			found[sort.Search(len(found), func(k int) bool { return found[k].start > u.key })-1].keys += u.by
		}
	}
	around := m.segments[i]
	restBefore, restAfter := around.start < from, !bytes.Equal(end, to)
	addsNothing := !restBefore && !restAfter && around.keys == found[0].keys
	fewInTheMiddle := restBefore && restAfter && found[0].keys < t.spacing/4
	if len(found) == 1 && (addsNothing || fewInTheMiddle) {
		return
	}
	rest := int64(uncounted)
	if around.keys != uncounted {
		rest = around.keys
		for _, s := range found {
			rest -= s.keys
		}
		invariant.Check(rest >= 0 && (rest == 0 || restBefore || restAfter), "%d keys were counted from %q on where %d are known", around.keys-rest, from, around.keys)
		if rest > 0 && restBefore && restAfter {
			rest = uncounted // how many lie on each side is unknown
		}
	}
	parts := make([]segment, 0, len(m.segments)+len(found)+1)
	parts = append(parts, m.segments[:i]...)
	if restBefore {
		parts = append(parts, segment{around.start, rest})
	}
	parts = append(parts, found...)
	if restAfter {
		parts = append(parts, segment{string(to), rest})
	}
	m.segments = append(parts, m.segments[i+1:]...)
	if len(m.segments) > maxSegments {
		t.mergeSegments()
	}
}

// segmentKeys returns the number of keys between two boundaries of a scan.
func (t *rangeCounts) segmentKeys() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.spacing, 4*t.mu.keys/maxSegments)
}

// mergeSegments reduces the number of key ranges with cached counts: neighbours become one if both are uncounted, or
// have few keys together. If too many remain, only the total is kept.
func (t *rangeCounts) mergeSegments() {
	m := &t.mu
	few := max(t.spacing, 4*m.keys/maxSegments)
	parts := []segment{m.segments[0]}
	for _, s := range m.segments[1:] {
		last := &parts[len(parts)-1]
		switch {
		case last.keys == uncounted && s.keys == uncounted:
		case last.keys != uncounted && s.keys != uncounted && last.keys+s.keys <= few:
			last.keys += s.keys
		default:
			parts = append(parts, s)
		}
	}
	if len(parts) > maxSegments*3/4 {
		parts = []segment{{keys: m.keys}}
	}
	m.segments = parts
}
