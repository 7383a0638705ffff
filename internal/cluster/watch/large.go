package watch

import (
	"bytes"
	"context"
	"math"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// An event takes several hundred bytes of memory, which is ten times the size of a deletion in a response. So a revision
// with more than Options.ChunkChanges wanted changes, or more bytes than a chunk, is encoded while it is read. Consecutive
// changes that go to the same watchers become one event that has only their encoding. Beyond Options.HistoryBytes not even
// that is kept: see Piece.

// joinedBytes limits the size of joined changes. It is far below the size of a fragment, which cannot end among them.
const joinedBytes = 32 << 10

// readChunk is View.History for the selected watchers, but the chunk ends before a large revision. So to is below
// q.From if the first revision is large.
func (c *catchUp) readChunk(ctx context.Context, view *mvcc.View, q mvcc.HistoryQuery) (events []mvcc.Event, to ident.Revision, err error) {
	var last ident.Revision
	var first uint32 // the number of the first wanted change of last
	large := func() bool { return int(c.next-first) > c.hub.o.ChunkChanges }
	q.Want = func(rev ident.Revision, deleted bool, key []byte) mvcc.Wanted {
		if large() {
			return mvcc.NotWanted
		}
		if rev != last {
			last, first = rev, c.next
		}
		return c.matchChange(rev, deleted, key)
	}
	if events, to, err = view.History(ctx, q); err == nil && large() && last <= to {
		return events[:first], last - 1, nil
	}
	return events, to, err
}

// readLarge is fromHistory for one large revision. If read.source is set afterwards, it has taken over view.
func (c *catchUp) readLarge(ctx context.Context, view *mvcc.View, rev ident.Revision, read *chunk) (places []eventRef, to ident.Revision, err error) {
	c.resetMatches()
	r, joined := &revision{number: rev}, new(content)
	r.content.Store(joined)
	var last *event // it takes the next changes, if they go to the same groups
	var groups []*group
	var wire, wirePrevKV []byte
	var from, end uint32 // the subs of last
	omitted := make(map[uint32]omission)
	finish := func() {
		if last == nil {
			return
		}
		needsAll := slices.ContainsFunc(groups, func(g *group) bool { return g.found.inMemory })
		if read.bytes += eventCost; needsAll || read.bytes+c.hub.counts.historyBytes.Load() <= c.hub.o.HistoryBytes {
			last.wire.Store(new(bytes.Clone(wire)))
			last.wirePrevKV.Store(new(bytes.Clone(wirePrevKV)))
			read.bytes += int64(len(wire) + len(wirePrevKV))
		} else {
			omitted[c.next-1] = omission{from, end, len(wire), len(wirePrevKV)}
		}
		wire, wirePrevKV = wire[:0], wirePrevKV[:0]
	}
	err = view.EachEvent(ctx, rev, 0, math.MaxUint32, c.findGroups, func(change *mvcc.Event) {
		var e event
		e.set(change)
		wanted := c.findGroups(rev, e.deleted, e.key)
		fits := max(len(wire), len(wirePrevKV))+e.size(true) <= joinedBytes
		if last != nil && fits && e.deleted == last.deleted && slices.Equal(c.groups, groups) {
			last.joined++
		} else {
			finish()
			places = append(places, eventRef{r, c.next})
			joined.events = append(joined.events, event{deleted: e.deleted})
			last, from, groups = &joined.events[c.next], change.Sub, append(groups[:0], c.groups...)
			c.matchChange(rev, e.deleted, e.key)
		}
		end = change.Sub + 1
		if c.withoutPrevKV {
			wire = e.appendWire(wire, false)
		}
		if wanted == mvcc.WantPrevKV {
			wirePrevKV = e.appendWire(wirePrevKV, true)
		}
		c.hub.counts.read.Add(1)
	})
	finish()
	r.bytes = read.bytes
	if err == nil && len(omitted) > 0 {
		read.source = &source{view: view, rev: rev, omitted: omitted}
		ctx, read.source.release = context.WithTimeout(ctx, c.hub.o.ViewMaxAge)
		go read.source.closeInTime(ctx, c.hub.o.MustRelease)
	}
	return places, rev, err
}
