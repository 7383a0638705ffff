package mvcc

import (
	"bytes"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/dictionary"
	"holdfast/internal/storage/store"
)

// A store holds more than its clients can read: dictionaries with the text of deleted values, compacted versions that
// are not swept yet, and the names of compacted keys, which backups need. A full backup must have none of that. So
// Readable takes it out on the member, and Packer makes new dictionaries during the restore.

// packedKey is the key of an empty record in a full backup. It stands where the dictionaries were, and says that the
// restore should pack the rows again. So a store with --dictionaries=false comes back without dictionaries.
var packedKey = store.AppendKey(nil, store.FamilyMeta, "dictionary")

// Readable reduces the records of a view to those that a client can read.
type Readable struct {
	compacted ident.Revision
	progress  compactProgress // of the backup, which lacks the history before dropped

	sawDictionary bool
	prefix        []byte // of the last version
	hidden        bool   // a version at or below the compacted revision has that prefix, and hides all older ones
	buffer        []byte
}

// NewReadable returns a Readable for the records of a view.
func NewReadable(view store.Reader) (*Readable, error) {
	applied, err := store.ReadApplied(view)
	if err != nil {
		return nil, err
	}
	progress, err := readProgress(view)
	progress.dropped = historyPos{revision: max(applied.Compacted, 0)}
	if progress.walked.before(progress.dropped) {
		// The restore finishes this sweep, and needs the history to find the order records.
		progress.dropped = progress.walked
	}
	return &Readable{compacted: applied.Compacted, progress: progress}, err
}

// Filter passes a record on to add in plain form, or leaves it out. The caller must give it all records in order.
func (r *Readable) Filter(key, value []byte, add func(key, value []byte) error) error {
	switch {
	case key[0] == store.FamilyVersion:
		return r.filterVersion(key, value, add)
	case key[0] == store.FamilyHistory:
		return r.filterChange(key, value, add)
	case bytes.Equal(key, progressKey):
		return add(key, appendProgress(nil, r.progress))
	case !store.IsDictionary(key) && !bytes.Equal(key, packedKey):
		return add(key, value)
	case r.sawDictionary:
		return nil
	}
	r.sawDictionary = true
	return add(packedKey, nil)
}

// filterVersion leaves out the versions that a sweep deletes. That is safe, because a sweep deletes them without reading
// them, so the sweep of the restore does not miss them.
func (r *Readable) filterVersion(key, stored []byte, add func(key, value []byte) error) error {
	prefix, revision, ok := splitVersionKey(key)
	if !ok {
		return corrupt("the key %x is not that of a version", key)
	}
	if !bytes.Equal(prefix, r.prefix) {
		r.prefix, r.hidden = append(r.prefix[:0], prefix...), false
	}
	if r.hidden { // the versions of a key come from new to old
		return nil
	}
	if r.hidden = revision <= r.compacted; r.hidden && len(stored) == tombstoneLen {
		return nil
	}
	row, err := unpacked(stored, &r.buffer)
	if err != nil {
		return err
	}
	return add(key, row)
}

// filterChange leaves out the history that is swept, and the values in other compacted history.
func (r *Readable) filterChange(key, record []byte, add func(key, value []byte) error) error {
	c, err := readChange(key, record)
	switch {
	case err != nil || c.at.before(r.progress.dropped):
		return err
	case c.at.revision >= r.compacted || len(c.row) == 0:
		return add(key, record)
	}
	row, err := c.supersededRow()
	if err != nil {
		return err
	}
	c.row = row.project(formNoValue)
	return add(key, appendChange(nil, c))
}

// Packer packs the rows of a backup, so that the restored store is no larger than the original. The zero Packer is
// ready for use.
type Packer struct {
	trainer *dictionary.Trainer // nil unless the backup says that its store had packed rows
	made    []*dictionary.Dict
	row     []byte
}

// Pack passes a record of a backup on to add, as the store should have it.
func (p *Packer) Pack(key, value []byte, add func(key, value []byte) error) error {
	if bytes.Equal(key, packedKey) {
		p.trainer = dictionary.NewTrainer(nil)
		return nil
	}
	if p.trainer == nil || key[0] != store.FamilyVersion || len(value) == tombstoneLen || isPacked(value) {
		return add(key, value)
	}
	row, err := DecodeRow(value)
	if err != nil {
		return corrupt("the version at %x: %v", key, err)
	}
	packed, d, made := p.trainer.Compress(row.Key(), row.Value())
	if made {
		p.made = append(p.made, d)
	}
	if packed == nil {
		return add(key, value)
	}
	p.row = appendPacked(p.row[:0], row, d, packed)
	return add(key, p.row)
}

// AddDictionaries passes the records of the dictionaries to add. The store is complete only with them.
func (p *Packer) AddDictionaries(add func(key, value []byte) error) error {
	for _, d := range p.made {
		if err := add(store.DictionaryKey(d.ID()), d.Record()); err != nil {
			return err
		}
	}
	return nil
}
