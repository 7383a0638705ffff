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
	return s.CheckThrottled(func(int) error { return ctx.Err() }, report)
}

// CheckThrottled reads all versions and the history, and calls report for each inconsistency. It calls pause after
// every few kilobytes, and an error of pause ends it. It holds a snapshot throughout, so deleted versions keep their
// space until it ends.
func (s *Store) CheckThrottled(pause store.Pause, report func(problem string)) error {
	v, err := s.WholeView()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.check(pause, func(format string, args ...any) { report(fmt.Sprintf(format, args...)) })
}

// check reads all versions and the history, and reports where they contradict each other or the stored counts.
func (v *View) check(pause store.Pause, report func(string, ...any)) error {
	applied, err := v.Applied()
	if err != nil {
		return err
	}
	at, err := readProgress(v.snapshot)
	if err != nil {
		return err
	}
	c := &checker{view: v, report: report, pause: pause, progress: at}
	if err := c.versions(); err != nil {
		return err
	}
	if err := c.history(); err != nil {
		return err
	}
	if at.done > v.compacted {
		report("deleting has reached revision %d, but the store is compacted only to %d", at.done, v.compacted)
	}
	if applied.Revision == v.revision && !c.ahead {
		c.compare("live keys", c.live.LiveKeys, applied.LiveKeys)
		c.compare("live bytes", c.live.LiveBytes, applied.LiveBytes)
		c.compare("versions", c.live.Versions, applied.Versions-at.removed)
	}
	return nil
}

type checker struct {
	view     *View
	report   func(string, ...any)
	pause    store.Pause
	read     int // bytes read since the last pause
	progress compactProgress
	live     Counts
	ahead    bool // the snapshot holds changes above the revision of the view

	key     []byte
	started bool // a version of key at or below the view's revision has been read
	newer   Row  // the next newer version of key, if it is a row
}

func (c *checker) compare(what string, have, want int64) {
	if have != want {
		c.report("the store holds %d %s, but its record says %d", have, what, want)
	}
}

// checkBytes is about how much is read between two pauses. Each record also costs a lookup in the
// other family, which is counted as lookUpCost bytes.
const (
	checkBytes = 8 << 10
	lookUpCost = 512
)

// throttle adds bytes to those read, and calls pause when there are enough.
func (c *checker) throttle(bytes int) error {
	if c.read += bytes + lookUpCost; c.read < checkBytes {
		return nil
	}
	bytes, c.read = c.read, 0
	return c.pause(bytes)
}

// versions checks all versions and counts them.
func (c *checker) versions() error {
	changes, err := c.view.snapshot.NewIter(store.FamilyOptions(store.FamilyHistory))
	if err != nil {
		return store.WrapRead("open an iterator over the history", err)
	}
	defer changes.Close()
	var buffer []byte
	return store.Walk(c.view.snapshot, store.FamilyOptions(store.FamilyVersion), "read versions of keys", func(key, stored []byte) error {
		if err := c.throttle(len(key) + len(stored)); err != nil {
			return err
		}
		prefix, mod, sound := splitVersionKey(key)
		if !sound {
			c.report("a key of the versions has no revision: %x", key)
			return nil
		}
		value, err := unpacked(stored, &buffer)
		if err != nil {
			return err
		}
		if !bytes.Equal(UserKey(prefix), c.key) || c.key == nil {
			c.key, c.started, c.newer = bytes.Clone(UserKey(prefix)), false, Row{}
		}
		if mod > c.view.revision {
			c.ahead = true
			return nil
		}
		return c.version(changes, mod, value)
	})
}

// version checks the version of c.key at revision mod, a KeyValue or a tombstone: the history must have that revision,
// and the next newer version must follow from it. Versions come newest first, so the first one is counted as the live
// key.
func (c *checker) version(changes *pebble.Iterator, mod ident.Revision, value []byte) error {
	c.live.Versions++
	first := !c.started
	c.started = true
	if mod > c.progress.dropped.revision {
		if known, err := hasChange(changes, mod); err != nil {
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

// hasChange reports whether the history has any change at rev. The method history checks the other
// direction, change by change.
func hasChange(changes *pebble.Iterator, rev ident.Revision) (bool, error) {
	found := changes.SeekGE(historyPos{revision: rev}.key())
	if found {
		at, _, sound := splitHistoryKey(changes.Key())
		found = sound && at == rev
	}
	return found, store.WrapRead("read the history", changes.Error())
}

// history checks that the history has no gap in revisions or sub revisions, and that every change above the compacted
// revision has its version. A change that was overwritten in its own revision (superseded) has none.
func (c *checker) history() error {
	last := historyPos{}
	return walkHistory(context.Background(), c.view.snapshot, 0, c.view.revision, func(at historyPos, record []byte) error {
		rev, sub := at.revision, at.sub
		if err := c.throttle(len(record)); err != nil {
			return err
		}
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
		last = at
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
	})
}
