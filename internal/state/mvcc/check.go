package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// A version of a key is a row (an encoded KeyValue) or a tombstone. The history has a record for each change, numbered
// within its revision by sub; a superseded change was overwritten within its revision and has no version. progress says
// how far this member has deleted compacted data. The applier commits a batch, with the counters in its applied record,
// and then publishes the revision to readers.

// Check reads every version and the whole history and calls report with a sentence for each
// inconsistency: a row that does not belong to its key, versions that do not follow from each
// other, changes without a version and versions without a change, wrong counters. The error is the
// error of ctx or a failure of the store, including a checksum that does not match.
func (s *Store) Check(ctx context.Context, report func(problem string)) error {
	_, err := s.CheckThrottled(CheckOptions{Pause: func(int) error { return ctx.Err() }, Report: report})
	return err
}

// CheckOptions connect CheckThrottled with the member.
type CheckOptions struct {
	Pause  store.Pause          // is called after every few kilobytes; an error ends the check
	Report func(problem string) // is called for each inconsistency
	// MayPin returns how many bytes of versions may be deleted before the check opens a new view, so that their space
	// can be freed. If it is nil, the check keeps one view.
	MayPin func() int64
}

// CheckThrottled is Check for a running member. It checks the revisions up to the current one. totals reports whether
// it has also compared the counters of the store, for which one view must last while all versions are read.
func (s *Store) CheckThrottled(o CheckOptions) (totals bool, err error) {
	c := &checker{CheckOptions: o, store: s}
	defer c.closeView()
	if err := c.openView(); err != nil {
		return false, err
	}
	c.until = c.view.revision
	applied, err := c.view.Applied()
	if err != nil {
		return false, err
	}
	if err := c.walk(store.FamilyOptions(store.FamilyVersion), c.visitVersion); err != nil {
		return false, err
	}
	if totals = c.views == 1 && !c.ahead; totals {
		c.compare("live keys", c.live.LiveKeys, applied.LiveKeys)
		c.compare("live bytes", c.live.LiveBytes, applied.LiveBytes)
		c.compare("versions", c.live.Versions, applied.Versions-c.progress.removed)
	}
	return totals, c.walk(historyBetween(0, c.until), c.visitChange)
}

type checker struct {
	CheckOptions
	store *Store
	until ident.Revision // later revisions are left out, so that the check ends however fast they are written
	read  int            // bytes read since the last pause
	live  Counts
	ahead bool // a version after until was found

	view     *View
	views    int              // how many have been opened
	swept    int64            // Store.sweptBytes when view was opened
	progress compactProgress  // in view
	changes  *pebble.Iterator // over the history of view

	last    historyPos // the last change that was read
	buffer  []byte
	key     []byte
	started bool // a version of key at or below the view's revision has been read
	newer   Row  // the next newer version of key, if it is a row
}

func (c *checker) report(format string, args ...any) { c.Report(fmt.Sprintf(format, args...)) }

func (c *checker) compare(what string, have, want int64) {
	if have != want {
		c.report("the store holds %d %s, but its record says %d", have, what, want)
	}
}

// visitVersion is the visitor of the versions. It also counts them.
func (c *checker) visitVersion(it *pebble.Iterator) (cost int, err error) {
	cost = len(it.Key())
	prefix, mod, sound := splitVersionKey(it.Key())
	if !sound {
		c.report("a key of the versions has no revision: %x", it.Key())
		return cost, nil
	}
	if mod > c.until {
		c.ahead = true
		return cost, nil
	}
	stored, err := it.ValueAndErr()
	if err != nil {
		return 0, store.WrapRead("read versions of keys", err)
	}
	value, err := unpacked(stored, &c.buffer)
	if err != nil {
		return 0, err
	}
	if !bytes.Equal(UserKey(prefix), c.key) || c.key == nil {
		c.key, c.started, c.newer = bytes.Clone(UserKey(prefix)), false, Row{}
	}
	return cost + len(stored) + lookUpCost, c.version(mod, value)
}

// version checks the version of c.key at revision mod, a KeyValue or a tombstone: the history must have that revision,
// and the next newer version must follow from it. Versions come newest first, so the first one is counted as the live
// key.
func (c *checker) version(mod ident.Revision, value []byte) error {
	c.live.Versions++
	first := !c.started
	c.started = true
	if mod > c.progress.dropped.revision {
		if known, err := hasChange(c.changes, mod); err != nil {
			return err
		} else if !known {
			c.report("the version of %q at revision %d has no change in the history", c.key, mod)
		}
	}
	if len(value) == tombstoneLen {
		if c.newer.Exists() && c.newer.Create <= mod {
			c.report("the version of %q at revision %d was created before the delete at %d", c.key, c.newer.Mod, mod)
		}
		c.newer = Row{}
		return nil
	}
	row, err := decodeVersion(value, c.key, mod)
	if err != nil {
		c.report("the row of %q at revision %d is not that of its key", c.key, mod)
		return nil
	}
	if n := c.newer; n.Exists() && n.Create <= mod && (n.Create != row.Create || n.Version <= row.Version) {
		c.report("version %d of %q at revision %d does not follow version %d at %d", n.Version, c.key, n.Mod, row.Version, mod)
	}
	if first {
		c.live.LiveKeys++
		c.live.LiveBytes += row.size()
	}
	row.Encoded = bytes.Clone(row.Encoded)
	c.newer = row
	return nil
}

// hasChange reports whether the history has any change at rev. The method change checks the other
// direction, change by change.
func hasChange(changes *pebble.Iterator, rev ident.Revision) (bool, error) {
	found := changes.SeekGE(historyPos{revision: rev}.key())
	if found {
		at, _, sound := splitHistoryKey(changes.Key())
		found = sound && at == rev
	}
	return found, store.WrapRead("read the history", changes.Error())
}

// visitChange is the visitor of the history.
func (c *checker) visitChange(it *pebble.Iterator) (cost int, err error) {
	rev, sub, sound := splitHistoryKey(it.Key())
	if !sound {
		return 0, corrupt("a key of the history has no revision: %x", it.Key())
	}
	record, err := it.ValueAndErr()
	if err != nil {
		return 0, store.WrapRead("read the history", err)
	}
	return len(record) + lookUpCost, c.change(rev, sub, record)
}

// change checks that the history has no gap in revisions or sub revisions, and that every change above the compacted
// revision has its version. A change that was overwritten in its own revision (superseded) has none.
func (c *checker) change(rev ident.Revision, sub uint32, record []byte) error {
	// last may be from an earlier view. What was dropped since then is compacted in this view, where gaps are allowed.
	last := c.last
	if last.revision > 0 && rev > last.revision+1 && last.revision > c.view.compacted {
		c.report("the history jumps from revision %d to %d", last.revision, rev)
	}
	expected := uint32(0)
	if rev == last.revision {
		expected = last.sub + 1
	}
	if sub != expected && rev > c.progress.dropped.revision {
		c.report("the changes of revision %d have a gap before number %d", rev, sub)
	}
	c.last = historyPos{rev, sub}
	ch, sound := decodeChange(record)
	if !sound {
		c.report("change %d of revision %d is damaged", sub, rev)
		return nil
	}
	if ch.superseded || rev <= c.view.compacted {
		return nil
	}
	value, closer, err := c.view.snapshot.Get(appendVersionKey(nil, ch.key, rev))
	if errors.Is(err, pebble.ErrNotFound) {
		c.report("change %d of revision %d has no version of %q", sub, rev, ch.key)
		return nil
	}
	if err != nil {
		return store.WrapRead("read a version", err)
	}
	defer closer.Close()
	if (len(value) == tombstoneLen) != ch.deleted {
		c.report("change %d of revision %d and the version of %q disagree whether it was a delete", sub, rev, ch.key)
	}
	return nil
}
