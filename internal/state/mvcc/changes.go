package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// The history has a record for each change, with the key but not the row (the encoded KeyValue). Rows are stored apart,
// by key and revision. Only a superseded put, one overwritten within its revision, has its row in the history. sub
// numbers the changes of a revision.

// Wanted says how much of a change the reader of a history needs.
type Wanted uint8

const (
	NotWanted  Wanted = iota // nothing; the row is not even read
	WantRow                  // the row after the change
	WantPrevKV               // that row, and the version before it
)

// HistoryQuery asks View.History for a chunk of the history.
type HistoryQuery struct {
	From ident.Revision // first revision; between the compacted revision and the revision of the view
	// MaxChanges and MaxBytes limit the chunk. It ends with the revision that reaches MaxChanges,
	// or before the revision whose wanted rows would exceed MaxBytes in total. So it ends before
	// From if that revision alone is too large. EachEvent reads such a revision.
	MaxChanges int
	MaxBytes   int
	// Want is called for each change in the order of (revision, sub). key is valid until Want
	// returns. Want is also called for changes that MaxBytes then cuts off.
	Want func(rev ident.Revision, deleted bool, key []byte) Wanted
}

// History returns the changes that q wants, in order, and the last revision of the chunk. No other change from q.From
// up to that revision is wanted. Event.Before is set only if a read at the revision before the change would not be
// refused as compacted. Only wanted rows are read, in key order through one iterator. The errors are ErrCompacted,
// ErrFutureRevision, ErrClosed, the error of ctx, or a failure of the store.
func (v *View) History(ctx context.Context, q HistoryQuery) (events []Event, to ident.Revision, err error) {
	switch {
	case v.closed.Load():
		return nil, 0, ErrClosed
	case q.From < v.compacted:
		return nil, 0, ErrCompacted
	case q.From > v.revision:
		return nil, 0, ErrFutureRevision
	}
	h := historyRead{view: v, ctx: ctx, maxBytes: q.MaxBytes}
	if to, err = h.walk(&q); err != nil {
		return nil, 0, err
	}
	if to, err = h.fetch(to); err != nil {
		return nil, 0, err
	}
	return h.events, to, nil
}

// historyRead is the state of one call of History.
type historyRead struct {
	view     *View
	ctx      context.Context
	maxBytes int
	events   []Event
	reads    []rowRead // of the events that have not been fetched
	fetched  int       // number of events that have been
	bytes    int       // of their rows
	arena    arena
}

// rowRead is a version to be read, and the index of the event that needs it.
type rowRead struct {
	key    []byte
	rev    ident.Revision
	event  int
	before bool
	length int
}

// firstPortion is the number of rows whose sizes tell how many more fit into a chunk.
const firstPortion = 8

// walk scans the changes from q.From on, adds an event for each wanted one, and lists the versions that these need. It
// stops between two revisions once q.MaxChanges is reached, and returns the last revision scanned.
func (h *historyRead) walk(q *HistoryQuery) (to ident.Revision, err error) {
	to = h.view.revision
	changes, last, portion := 0, ident.Revision(-1), firstPortion
	err = walkChanges(h.ctx, h.view.snapshot, q.From, to, func(c change) error {
		if changes >= q.MaxChanges && c.at.revision != last && last >= 0 {
			to = last
			return errEnough
		}
		// Rows are read in portions, so that few are read beyond the limit of bytes.
		if c.at.revision != last && len(h.reads) >= portion {
			var err error
			if to, err = h.fetch(last); err != nil || h.bytes > h.maxBytes {
				return cmp.Or(err, errEnough)
			}
			to, portion = h.view.revision, 1+(h.maxBytes-h.bytes)/(h.bytes/h.fetched+1)
		}
		changes, last = changes+1, c.at.revision
		if w := q.Want(last, c.deleted, c.key); w != NotWanted {
			return h.addEvent(c, w == WantPrevKV)
		}
		return nil
	})
	return to, err
}

// addEvent adds the watch event of a change. The history has the KeyValue only of a put that was overwritten in its own
// revision (superseded); that of any other put is listed in h.reads for later. withPrevKV lists the previous version
// too.
func (h *historyRead) addEvent(c change, withPrevKV bool) (err error) {
	rev := c.at.revision
	e := Event{Revision: rev, Sub: c.at.sub, Deleted: c.deleted, Previous: c.previous}
	key := h.clone(c.key)
	switch {
	case c.deleted:
		var buffer []byte
		buffer, e.Row = appendRow(h.arena.take(rowSize(key, nil)), key, nil, 0, rev, 0, 0)
		h.arena.keep(len(buffer))
	case c.superseded:
		c.row = h.clone(c.row)
		if e.Row, err = c.supersededRow(); err != nil {
			return err
		}
	default:
		h.reads = append(h.reads, rowRead{key: key, rev: rev, event: len(h.events)})
	}
	// A version below the compacted revision may or may not be deleted already. It is never
	// returned, so that the result does not depend on that.
	if withPrevKV && c.previous > 0 && rev-1 >= h.view.compacted {
		h.reads = append(h.reads, rowRead{key: key, rev: c.previous, event: len(h.events), before: true})
	}
	h.events = append(h.events, e)
	return nil
}

// clone returns a copy of b in the arena.
func (h *historyRead) clone(b []byte) []byte {
	out := append(h.arena.take(len(b)), b...)
	h.arena.keep(len(out))
	return out
}

// fetch reads the KeyValues of the events, in the store's order: by key, newest first. If they exceed h.maxBytes, it
// drops the last revisions, and reads what the first pass skipped for the others. It returns the last revision kept,
// which is to if all fit.
func (h *historyRead) fetch(to ident.Revision) (ident.Revision, error) {
	if len(h.reads) == 0 {
		return to, nil
	}
	it, err := openForLookups(h.view.snapshot, store.FamilyVersion)
	if err != nil {
		return 0, err
	}
	defer it.Close()
	defer func() {
		for i := range h.reads {
			h.bytes += h.reads[i].length
		}
		h.fetched, h.reads = len(h.events), h.reads[:0]
	}()
	slices.SortFunc(h.reads, func(a, b rowRead) int {
		if c := bytes.Compare(a.key, b.key); c != 0 {
			return c
		}
		return int(b.rev - a.rev)
	})
	full, err := h.read(it, h.maxBytes-h.bytes, len(h.events))
	if err != nil || !full {
		return to, err
	}
	end := h.eventsThatFit()
	_, err = h.read(it, -1, end)
	if end < len(h.events) {
		to = h.events[end].Revision - 1
		clear(h.events[end:])
		h.events = h.events[:end]
	}
	return to, err
}

// read reads the versions in h.reads that belong to the first eventCount events. Once maxBytes are read it only notes
// lengths, and full is true. A negative maxBytes reads what an earlier call left unread.
func (h *historyRead) read(it *pebble.Iterator, maxBytes, eventCount int) (full bool, err error) {
	var seek []byte
	var same Row // the last row read; the version before one change is often the row of another
	total := 0
	c := forwardSeeker{it: it}
	for i := range h.reads {
		r := &h.reads[i]
		row := &h.events[r.event].Row
		if r.before {
			row = &h.events[r.event].Before
		}
		if r.event >= eventCount || row.Exists() {
			continue
		}
		if i%1024 == 1023 && h.ctx.Err() != nil {
			return false, h.ctx.Err()
		}
		if same.Mod == r.rev && same.Exists() && bytes.Equal(same.Key(), r.key) {
			*row, r.length = same, len(same.Encoded)
			continue
		}
		seek = appendVersionKey(seek[:0], r.key, r.rev)
		if !c.seek(seek) {
			if err := it.Error(); err != nil {
				return false, store.WrapRead("read versions of keys", err)
			}
			return false, corrupt("the history refers to a missing version of %q at revision %d", r.key, r.rev)
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return false, store.WrapRead("read the value of a key", err)
		}
		r.length = unpackedLen(value)
		total += r.length
		if maxBytes >= 0 && total > maxBytes {
			full = true
			continue
		}
		plain, err := appendUnpacked(h.arena.take(r.length), value)
		if err != nil {
			return false, err
		}
		h.arena.keep(len(plain))
		if same, err = decodeVersion(plain, r.key, r.rev); err != nil {
			return false, err
		}
		*row = same
	}
	return full, nil
}

// forwardSeeker moves an iterator to keys in ascending order. When most of a part of the history is
// wanted, the next key is often the next record, and a step costs a fraction of a seek. Where steps
// keep missing, forwardSeeker tries one only now and then.
type forwardSeeker struct {
	it     *pebble.Iterator
	steps  bool // the next key is tried with a step
	misses int  // steps that missed since the last one that hit
}

const (
	stepMisses     = 4  // misses until forwardSeeker prefers seeks
	stepRetryEvery = 64 // from then on, one key in stepRetryEvery is tried with a step
)

// seek moves the iterator to key and reports whether the key exists. It first tries Next, which is much cheaper than a
// seek, unless that has kept missing. A key may be asked for twice, so a Next that passes it proves nothing, and a seek
// follows.
func (c *forwardSeeker) seek(key []byte) bool {
	if c.steps && c.it.Valid() && c.it.Next() && bytes.Equal(c.it.Key(), key) {
		c.misses = 0
		return true
	}
	c.misses++
	if c.steps = c.misses < stepMisses || c.misses%stepRetryEvery == 0; !c.steps {
		// This seek skips the tables whose filters rule out the key, but allows no step to the next key.
		return c.it.SeekPrefixGE(key) && bytes.Equal(c.it.Key(), key)
	}
	return c.it.SeekGE(key) && bytes.Equal(c.it.Key(), key)
}

// eventsThatFit returns how many events fit into maxBytes: whole revisions only.
func (h *historyRead) eventsThatFit() int {
	lengths := make([]int, len(h.events))
	for i := range h.reads {
		lengths[h.reads[i].event] += h.reads[i].length
	}
	total, start := h.bytes, 0 // start of the revision of event i
	for i := h.fetched; i < len(h.events); i++ {
		if i > 0 && h.events[i].Revision != h.events[i-1].Revision {
			start = i
		}
		if total += lengths[i]; total > h.maxBytes {
			return start
		}
	}
	return len(h.events)
}
