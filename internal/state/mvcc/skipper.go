package mvcc

import (
	"slices"
	"sort"

	"holdfast/internal/lib/ident"
)

// Locks and queues leave many deleted keys under one prefix. A scan steps over their tombstones, and after a compaction
// over Pebble's marks of the deleted records. So a scan that has taken many steps between two live keys enters that
// span into rangeCounts, and later scans seek past it.
//
// No live key is skipped (mvcc.V11). Call a key changed for a scan if a delta (a creation or deletion) names it, either
// a published one above the scan's revision or one of the scan's own Writer. Every other key is live for the scan if
// and only if it is live at the published revision. So:
//
//   - A span in which a scan has found no key is empty at the published revision, apart from the changed keys. remember
//     leaves those out.
//   - The span stays empty, because rangeCounts.publish cuts out each key that is created.
//   - It is empty for any later scan, apart from the keys that are changed for that scan. skip stops at those.
//
// Each of these steps holds the lock of rangeCounts throughout. A scan whose deltas are not all known neither remembers
// nor skips. The constants and counters below decide only when to take a step.

// skipper lets one scan remember and skip empty spans.
type skipper struct {
	counts       *rangeCounts
	rev          ident.Revision // of the scan, or the published revision if a Writer reads above that
	own          []countDelta   // of the scan's Writer
	lower, upper []byte         // the bounds of the scan's cursor
	worthwhile   int            // Options.SkipRecords

	idle   bool // no run is open, and the scan waits for a tombstone
	wait   int  // moves until the next lookup
	alert  int  // live keys after which the scan still looks up at once
	credit int  // deltas that the scan may still search

	// run is the stretch of the scan's current move in which it has found no live key. It begins at the move's first
	// lookup, and never outlasts the move.
	run struct {
		open  bool
		start []byte // a bound
		steps int    // of the cursor at start
		seeks int    // past empty spans
	}
	bound []byte
}

const (
	// lookupsPerSpan is how often a scan looks for an empty span while it steps over Options.SkipRecords tombstones.
	lookupsPerSpan = 8
	// alertKeys is for how many live keys a scan looks up at once, after its start and after each long run. Later it
	// waits for tombstones, so that a list of live keys pays nothing. Pebble's marks give no such warning.
	alertKeys = 16
	// A scan may search firstCredit deltas, and lookupCredit more for each lookup. Beyond that it steps, so that the
	// search among very many changes never costs more than the steps that it saves.
	firstCredit  = 1 << 14
	lookupCredit = 128
	// maxRemembered is the number of spans that one run may add. It limits how long the lock is held.
	maxRemembered = 256
)

// newSkipper returns a skipper for a scan of [lower, upper) at rev, which must be published.
func (s *Store) newSkipper(lower, upper []byte, rev ident.Revision) *skipper {
	return &skipper{
		counts: s.rangeCounts, rev: rev, lower: lower, upper: upper,
		worthwhile: s.options.SkipRecords, alert: alertKeys, credit: firstCredit,
	}
}

// watching reports whether k must hear of a move from one live key to the next. A nil skipper never skips.
func (k *skipper) watching() bool { return k != nil && !k.idle }

// due is called before a move away from a key, and reports whether to call skip.
func (k *skipper) due() bool {
	if k == nil {
		return false
	}
	k.idle = false
	k.wait--
	return k.wait < 0
}

// skip returns the bound to which a scan that has come to from may seek, or nil if it must step. it is its cursor.
func (k *skipper) skip(it cursor, from []byte, backward bool) (to []byte) {
	k.idle = false
	least := 0
	if !k.run.open {
		k.run.open, k.run.steps, k.run.seeks = true, it.Steps(), 0
		k.run.start = append(k.run.start[:0], from...)
		least = k.worthwhile // the next record may well be live, and a step to it is cheaper than a seek
	}
	k.credit += lookupCredit
	s, ok := k.emptyAhead(from, backward, least)
	if !ok {
		k.wait = k.worthwhile / lookupsPerSpan
		return nil
	}
	k.wait, k.alert = 0, alertKeys
	k.run.seeks++
	if backward {
		return []byte(s.from)
	}
	return []byte(s.to)
}

// emptyAhead returns a span next to from that has no live key for the scan, if one with least records is known.
func (k *skipper) emptyAhead(from []byte, backward bool, least int) (_ keySpan, ok bool) {
	k.counts.mu.Lock()
	defer k.counts.mu.Unlock()
	known, ok := k.counts.mu.empty.ahead(from, backward)
	if !ok || known.records < least {
		return keySpan{}, false
	}
	s := keySpan{max(known.from, string(k.lower)), min(known.to, string(k.upper))}
	changed, ok := k.changedKeys(s)
	switch {
	case len(changed) == 0:
	case backward:
		s = s.after(slices.Max(changed))
	default:
		s = s.before(slices.Min(changed))
	}
	return s, ok && s.from < s.to
}

// changedKeys returns the keys in s that may be live for the scan and not at the published revision, or the other way
// round. ok is false if they are not known, or if the search would cost too much. The caller holds the lock.
func (k *skipper) changedKeys(s keySpan) (keys []string, ok bool) {
	m := &k.counts.mu
	if k.rev < m.since || k.rev > m.revision {
		return nil, false
	}
	later := m.deltas[sort.Search(len(m.deltas), func(i int) bool { return m.deltas[i].revision > k.rev }):]
	cost := len(later) + len(k.own)
	if cost > k.credit {
		return nil, false
	}
	k.credit -= cost
	for _, deltas := range [][]countDelta{later, k.own} {
		for _, d := range deltas {
			if s.contains(d.key) {
				keys = append(keys, d.key)
			}
		}
	}
	return keys, true
}

// endRun ends a move of s, which has found a live key, or else has reached its bound or failed.
func (k *skipper) endRun(s *scan, found, backward bool) {
	if k.run.open {
		k.run.open = false
		steps := s.it.Steps() - k.run.steps
		// After a failure, nothing is known about the rest of the bounds.
		if k.worthRemembering(steps) && (found || s.err() == nil) {
			k.remember(k.runSpan(s, found, backward), steps)
			k.alert = alertKeys
		}
	}
	if k.alert > 0 {
		k.alert--
		k.wait = 0
	} else {
		k.idle, k.wait = true, k.worthwhile/lookupsPerSpan
	}
}

// worthRemembering reports whether a run of so many steps could have been much cheaper. A new span takes memory, so it
// must save more than one that only extends or joins others.
func (k *skipper) worthRemembering(steps int) bool {
	switch k.run.seeks {
	case 0:
		return steps >= k.worthwhile
	case 1:
		return steps > k.worthwhile/lookupsPerSpan
	default:
		return true
	}
}

// runSpan returns the span between the start of the run and the key that s has found, or else the bound of s.
func (k *skipper) runSpan(s *scan, found, backward bool) keySpan {
	start := string(k.run.start)
	switch {
	case backward && found:
		return keySpan{string(s.prefix) + "\x00", start}
	case backward:
		return keySpan{string(k.lower), start}
	case found:
		return keySpan{start, string(s.prefix)}
	default:
		return keySpan{start, string(k.upper)}
	}
}

// remember enters s, in which the scan has stepped over so many records and found no key, without the changed keys.
func (k *skipper) remember(s keySpan, records int) {
	k.counts.mu.Lock()
	defer k.counts.mu.Unlock()
	changed, ok := k.changedKeys(s)
	if !ok {
		return
	}
	slices.Sort(changed)
	changed = slices.Compact(changed)
	records /= len(changed) + 1
	for i, key := range changed {
		if i == maxRemembered {
			return
		}
		k.counts.mu.empty.add(emptySpan{s.before(key), records})
		s = s.after(key)
	}
	k.counts.mu.empty.add(emptySpan{s, records})
}
