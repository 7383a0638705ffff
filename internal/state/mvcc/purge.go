package mvcc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/dictionary"
	"holdfast/internal/storage/store"
)

// A row is one version of a key. A packed row is compressed with a dictionary, which is made of samples of values and
// so may hold deleted data. A superseded row was overwritten within its revision and is kept in the history. The
// applier is the goroutine that applies committed entries.

// A step of Purge reads at most purgeRecords records, and ends when its batch has purgeBytes.
const (
	purgeRecords = 1024
	purgeBytes   = 256 << 10
)

// PurgeOptions connect Purge with the member.
type PurgeOptions struct {
	PauseApplier func() (resume func(), err error) // stops the applier for a moment
	Rest         func()                            // is called between the steps, and may block
	KeepFree     uint64                            // bytes of the disk that must stay free
}

// PurgeRoom returns about how much free disk space Purge and the merges after it need.
func (s *Store) PurgeRoom() (uint64, error) {
	need := s.db.MergeSpace()
	have, err := store.Dictionaries(s.db)
	if len(have) > 0 && s.options.NoDictionaries { // all rows are unpacked
		_, history := s.replaced.split(s.DeletedRevision())
		need += uint64(max(0, s.Counts().LiveBytes+history-int64(s.db.Bytes().Versions)))
	}
	return need, err
}

// Purge deletes the records that still contain bytes of deleted versions. These are the dictionaries, and the
// superseded rows in history that outlives a compaction. Rows get new dictionaries, which are made from the versions
// that remain. store.DB.Purge then removes these bytes from the files.
//
// No read changes its result, and Purge may be interrupted at any point: a dictionary is deleted after the last row
// that needs it. Purge belongs to the caller of CompactStep, which would otherwise delete rows that Purge writes again.
// The errors are store.ErrNoRoom, those of ctx and PauseApplier, and failures of the store.
func (s *Store) Purge(ctx context.Context, o PurgeOptions) error {
	p := purger{PurgeOptions: o, s: s, old: make(map[uint64]bool)}
	if !s.options.NoDictionaries {
		p.maker = dictionary.NewTrainer(nil)
	}
	if err := p.withApplierPaused(p.retire); err != nil {
		return err
	}
	if len(p.old) > 0 {
		lower, upper := store.FamilyBounds(store.FamilyVersion)
		if err := p.each(ctx, lower, upper, p.repack); err != nil {
			return err
		}
		if err := p.withApplierPaused(p.deleteRetired); err != nil {
			return err
		}
	}
	return p.each(ctx, historyPos{}.key(), historyPos{revision: max(s.DeletedRevision(), 0)}.key(), p.stripValue)
}

// purger is the state of one Purge.
type purger struct {
	PurgeOptions
	s     *Store
	old   map[uint64]bool     // ids of the dictionaries to be deleted
	last  ident.Revision      // later rows were written without them
	maker *dictionary.Trainer // nil if rows are unpacked
	plain []byte
	row   []byte
}

func (p *purger) withApplierPaused(do func() error) error {
	resume, err := p.PauseApplier()
	if err != nil {
		return err
	}
	defer resume()
	return do()
}

// retire makes the applier drop its dictionaries and the samples for new ones.
func (p *purger) retire() error {
	have, err := store.Dictionaries(p.s.db)
	p.s.maker, p.s.retired, p.last = nil, make(map[uint64]bool), p.s.Revision()
	for _, d := range have {
		p.old[d.ID()], p.s.retired[d.ID()] = true, true
	}
	return err
}

// deleteRetired deletes the compression dictionaries that existed when the purge began. A dictionary's id comes from
// its text, so one that was trained again meanwhile is in use; it has left one of the two sets, and stays.
func (p *purger) deleteRetired() error {
	b := p.s.db.NewBatch()
	defer b.Close()
	for id := range p.s.retired {
		if !p.old[id] {
			continue
		}
		if err := b.Delete(store.DictionaryKey(id), nil); err != nil {
			return err
		}
	}
	p.s.maker, p.s.retired = nil, nil // the next maker reads the new dictionaries
	return store.WrapRead("delete old dictionaries", store.Commit(b))
}

// repack adds a version to b again if its value is compressed with a dictionary that is to be deleted. It is compressed
// with a new one, or stored uncompressed. A newly trained dictionary goes into b too.
func (p *purger) repack(b *pebble.Batch, key, stored []byte) error {
	if !isPacked(stored) || !p.old[binary.BigEndian.Uint64(stored[1:])] {
		return nil
	}
	// A later row has a dictionary that the applier has made again, and may not be published yet.
	if _, rev, _ := splitVersionKey(key); rev > p.last {
		return nil
	}
	plain, err := unpacked(stored, &p.plain)
	if err != nil {
		return err
	}
	row, err := DecodeRow(plain)
	if err != nil {
		return corrupt("the version at %x: %v", key, err)
	}
	if p.maker == nil {
		return b.Set(key, plain, nil)
	}
	packed, d, made := p.maker.Compress(row.Key(), row.Value())
	if made {
		delete(p.old, d.ID())
		if err := b.Set(store.DictionaryKey(d.ID()), d.Record(), nil); err != nil {
			return err
		}
	}
	if packed == nil {
		return b.Set(key, plain, nil)
	}
	p.row = appendPacked(p.row[:0], row, d, packed)
	return b.Set(key, p.row, nil)
}

// stripValue removes the value from a history record below the compacted revision. Only a put that was overwritten in
// its own revision has one there. The record stays, because backups and the audit still need its key.
func (p *purger) stripValue(b *pebble.Batch, key, record []byte) error {
	c, err := readChange(key, record)
	if err != nil {
		return err
	}
	row, err := c.supersededRow()
	if err != nil || len(row.Value()) == 0 {
		return err
	}
	c.row = row.project(formNoValue)
	return b.Set(key, appendChange(nil, c), nil)
}

// each calls change for the records in [from, end), and commits what it writes in small batches. Between them it checks
// the free disk space and rests.
func (p *purger) each(ctx context.Context, from, end []byte, change func(b *pebble.Batch, key, value []byte) error) (err error) {
	for from != nil {
		if err := errors.Join(ctx.Err(), p.makeRoom(ctx)); err != nil {
			return err
		}
		if from, err = p.step(from, end, change); err != nil {
			return store.WrapRead("purge the store", err)
		}
		if p.Rest != nil {
			p.Rest()
		}
	}
	return nil
}

// step calls change for a limited number of records in [from, end), and commits what it writes. It returns the key to
// continue at, or nil at the end. Each step has its own iterator, which lets Pebble remove replaced tables.
func (p *purger) step(from, end []byte, change func(b *pebble.Batch, key, value []byte) error) (next []byte, err error) {
	it, err := p.s.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: end})
	if err != nil {
		return nil, err
	}
	defer it.Close()
	b := p.s.db.NewBatch()
	defer b.Close()
	for ok, n := it.First(), 0; ok; ok, n = it.Next(), n+1 {
		if n == purgeRecords || b.Len() >= purgeBytes {
			next = bytes.Clone(it.Key())
			break
		}
		value, err := it.ValueAndErr()
		if err == nil {
			err = change(b, it.Key(), value)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := it.Error(); err != nil || b.Empty() {
		return next, err
	}
	p.s.db.NoteDeletions(int64(b.Len()))
	return next, store.Commit(b)
}

// makeRoom returns store.ErrNoRoom if the rewritten rows have used up the disk space.
func (p *purger) makeRoom(ctx context.Context) error {
	if free := p.s.db.Free(); free < p.KeepFree {
		return fmt.Errorf("%w: %d bytes are free, and %d must stay free", store.ErrNoRoom, free, p.KeepFree)
	}
	return p.s.MakeRoom(ctx)
}

// HasSuperseded reports whether the history from the compacted revision on has the row of a put that
// was replaced in its own revision. Purge must keep such a row, because a watch may ask for it.
func (s *Store) HasSuperseded() (found bool, err error) {
	err = walkChanges(context.Background(), s.db, s.DeletedRevision(), latest-1, func(c change) error {
		if found = len(c.row) > 0; found {
			return errEnough
		}
		return nil
	})
	return found, err
}
