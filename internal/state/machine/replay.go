package machine

import (
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// This file replays revisions of the source, the store that this cluster copies during a migration. A change is a put
// (Version is not 0), the deletion of a run of neighbouring keys (Count is not 0), or that of one key. A put with Kept
// leaves the value as it is, and carries only its checksum. A replay has two passes, like a transaction. The first
// computes the result of every change and compares it with the result at the source. The second makes the changes. So a
// revision that does not match changes nothing.

// replay executes one revision of the source, the store that this cluster copies in a migration. It first checks that
// every change has the same result here. If not, it marks the migration as broken; that is a write, so it goes into
// responseErr and is no refusal. ErrEpoch refuses a command of another migration.
func (p *Pending) replay(r command.Replay) error {
	f := p.following
	switch {
	case f.State != Follows || f.Epoch != r.Epoch:
		return ErrEpoch
	case r.Revision <= p.writer.Revision():
		return nil // the store has this revision already
	case r.Revision > p.writer.Revision()+1:
		return ErrGap
	}
	if err := r.Check(); err != nil {
		return err
	}
	for i := range r.Changes {
		if lease := r.Changes[i].Lease; lease != 0 && !p.executor.leaseExists(lease) {
			return ErrLeaseNotFound
		}
	}
	expected := replayCheck{executor: &p.executor, revision: r.Revision, single: len(r.Changes) == 1}
	for i := range r.Changes {
		if reason := expected.compare(&r.Changes[i]); reason != "" {
			p.setFollowing(f.withBroken(reason, r.Changes[i].Key))
			p.executor.responseErr = ErrDiffers
			return nil
		}
	}
	for i := range r.Changes {
		p.replayChange(&r.Changes[i])
	}
	return nil
}

// replayChange makes one change that was copied from the source of a migration, and has been checked to fit this store.
// It commits the batch if that is full.
func (p *Pending) replayChange(c *command.Change) {
	r := &p.executor
	switch {
	case c.Version != 0: // a put; with Kept, the value stays
		value := c.Value
		if c.Kept {
			have, exists := r.writer.Get(c.Key)
			invariant.Check(exists, "the key %q whose value stays was compared and is gone", c.Key)
			value = have.Value()
		}
		prev := r.writer.Replace(c.Key, value, c.Lease)
		r.attach(c.Key, prev.Lease, c.Lease)
	case c.Count != 0: // a deletion of Count neighbouring keys
		n := r.writer.DeleteRange(c.Run(), mvcc.DeleteOptions{Step: p.step, Prev: func(row mvcc.Row) { r.attach(row.Key(), row.Lease, 0) }})
		invariant.Check(n == c.Count, "%d keys from %q to %q were compared and %d deleted", c.Count, c.Key, c.Last, n)
	default: // a deletion of one key
		n := r.writer.DeleteRange(command.NewInterval(c.Key, nil), mvcc.DeleteOptions{Prev: func(row mvcc.Row) { r.attach(row.Key(), row.Lease, 0) }})
		invariant.Check(n == 1, "the key %q was compared and is gone", c.Key)
	}
	r.writer.SpillIfFull(p.spill)
}

// The reasons why a replayed revision does not match. They are stored, so members of all builds must use the same text.
const (
	differsCreate  = "the source has another create revision"
	differsVersion = "the source has another version"
	differsValue   = "the source has kept another value"
	differsMissing = "the source has deleted a key that is not here"
	differsRun     = "the source has deleted other keys from this one on"
)

// replayCheck computes the result of the changes of a revision without making them.
type replayCheck struct {
	executor *executor
	revision ident.Revision
	single   bool // the revision has one change, so keys and runs are not needed

	// The state of single keys after the changes so far, and the runs of keys that they have
	// deleted. An entry in keys is newer than every run that covers its key.
	keys map[string]keyState
	runs []command.Interval
}

// keyState is a key after some changes. Its version is 0 if it is deleted.
type keyState struct {
	create  ident.Revision
	version int64
	value   []byte
}

// current returns the state that key would have after the changes checked so far, none of which is written yet. It is
// the zero keyState for an absent key.
func (e *replayCheck) current(key []byte) keyState {
	if k, changed := e.keys[string(key)]; changed {
		return k
	}
	if slices.ContainsFunc(e.runs, func(run command.Interval) bool { return run.Contains(key) }) {
		return keyState{}
	}
	row, exists := e.executor.reader.Get(key)
	if !exists {
		return keyState{}
	}
	return keyState{row.Create, row.Version, row.Value()}
}

func (e *replayCheck) set(key []byte, to keyState) {
	if e.single {
		return
	}
	if e.keys == nil {
		e.keys = make(map[string]keyState)
	}
	e.keys[string(key)] = to
}

// compare works out what the next change from the source of a migration would do here, without writing. It returns how
// that differs from the source's result, or "". A change with a Count deletes a range, one with version 0 deletes a
// key, and a put with Kept has only the checksum of its unchanged value.
func (e *replayCheck) compare(c *command.Change) (reason string) {
	if c.Count != 0 {
		return e.compareRun(c)
	}
	was := e.current(c.Key)
	if c.Version == 0 {
		if was.version == 0 {
			return differsMissing
		}
		e.set(c.Key, keyState{})
		return ""
	}
	to := keyState{was.create, was.version + 1, c.Value}
	if was.version == 0 {
		to.create = e.revision
	}
	if c.Kept {
		if to.value = was.value; was.version == 0 || command.KeySum(to.value) != c.Sum {
			return differsValue
		}
	}
	switch {
	case to.create != c.Create:
		return differsCreate
	case to.version != c.Version:
		return differsVersion
	}
	e.set(c.Key, to)
	return ""
}

// compareRun checks that a deleted range covers the same keys here as at the source, by their count and the
// sum of their hashes. Earlier changes of the same revision are taken into account. It returns "" if so.
func (e *replayCheck) compareRun(c *command.Change) (reason string) {
	in := c.Run()
	count, sum := int64(0), uint64(0)
	take := func(key []byte) {
		count++
		sum += command.KeySum(key)
	}
	e.executor.reader.Each(in, func(row mvcc.Row) bool {
		key := row.Key()
		if _, changed := e.keys[string(key)]; !changed && !slices.ContainsFunc(e.runs, func(run command.Interval) bool { return run.Contains(key) }) {
			take(key)
		}
		return true
	})
	for key, now := range e.keys {
		if in.Contains([]byte(key)) {
			if now.version != 0 {
				take([]byte(key))
			}
			delete(e.keys, key)
		}
	}
	if count != c.Count || sum != c.Sum {
		return differsRun
	}
	e.runs = append(e.runs, in)
	return ""
}
