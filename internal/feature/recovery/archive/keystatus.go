package archive

import (
	"context"
	"errors"
	"slices"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
)

// Encryption says whether a timeline is encrypted, and which master keys and recovery keys open it.
type Encryption struct {
	Folder    string // of the timeline; empty if the store begins there
	Encrypted bool
	Masters   []crypt.MasterID // each of these opens the whole timeline
	Partial   []crypt.MasterID // each of these opens only some files, as during a rotation
	Damage    error            // of its key objects; nil if there is none
}

// Report returns e as the API has it.
func (e Encryption) Report() *holdfastpb.LineKeys {
	r := &holdfastpb.LineKeys{Folder: e.Folder, Encrypted: e.Encrypted}
	for _, id := range e.Masters {
		r.Keys = append(r.Keys, string(id))
	}
	if e.Damage != nil {
		r.Damage = e.Damage.Error()
	}
	return r
}

// ListEncryption returns the encryption of each timeline in an object store, ordered by name. It needs no key.
func ListEncryption(ctx context.Context, objects objstore.Store) (all []Encryption, err error) {
	timelines, err := Timelines(ctx, objects, nil)
	if err != nil {
		return nil, err
	}
	for _, tl := range timelines {
		e, err := tl.Encryption(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	return all, nil
}

// Encryption reads the key objects of the timeline. It needs no key.
func (tl *Timeline) Encryption(ctx context.Context) (e Encryption, err error) {
	e = Encryption{Folder: tl.Folder, Encrypted: tl.Encrypted()}
	if !e.Encrypted {
		if e.Encrypted, err = tl.hasLostKeyObjects(ctx); e.Encrypted {
			e.Damage = errKeyObjectsLost
		}
		return e, err
	}
	keys, err := tl.readKeyObjects(ctx)
	var wrappings []crypt.Wrapping
	for _, objects := range keys {
		wrappings = append(wrappings, wrappingsOf(objects)...)
		for _, o := range objects {
			e.Damage = errors.Join(e.Damage, o.problem)
		}
	}
	for _, id := range crypt.Masters(wrappings) {
		if slices.ContainsFunc(keys, func(objects []keyObject) bool { return !slices.Contains(crypt.Masters(wrappingsOf(objects)), id) }) {
			e.Partial = append(e.Partial, id)
		} else {
			e.Masters = append(e.Masters, id)
		}
	}
	return e, err
}

// hasLostKeyObjects reports whether a timeline without key objects has an encrypted base backup.
func (tl *Timeline) hasLostKeyObjects(ctx context.Context) (bool, error) {
	bases, err := tl.FilesAfter(ctx, BaseBackup, File{})
	if len(bases) == 0 {
		return false, err
	}
	_, err = tl.Open(ctx, &bases[len(bases)-1])
	if errors.Is(err, errKeyObjectsLost) {
		return true, nil
	}
	return false, IgnoreUnusable(err) // other faults of a file are for Verify
}

// readKeyObjects returns the objects of each data key.
func (tl *Timeline) readKeyObjects(ctx context.Context) (keys [][]keyObject, err error) {
	if !tl.Encrypted() {
		return nil, nil
	}
	for _, ref := range tl.encrypted.dataKeys() {
		objects, err := tl.encrypted.read(ctx, ref.id)
		if err != nil {
			return nil, err
		}
		keys = append(keys, objects)
	}
	return keys, nil
}

// verifyKeyObjects returns a FileError for each damaged key object. The error says that a data key does not open with the timeline's keys, or that
// the object store has failed.
func (tl *Timeline) verifyKeyObjects(ctx context.Context) (problems []error, err error) {
	keys, err := tl.readKeyObjects(ctx)
	for _, objects := range keys {
		for _, o := range objects {
			if o.problem != nil {
				problems = append(problems, o.problem)
				continue
			}
			_, err := tl.Keys.Keyring().Unwrap(ctx, o.wrappings)
			if errors.Is(err, crypt.ErrDamaged) {
				problems = append(problems, &FileError{Path: o.path, Err: ErrDamaged})
			} else if err != nil {
				if _, err := tl.encrypted.dataKey(ctx, o.id); err != nil && !isDamage(err) { // another object may have a wrapping for these keys
					return nil, tl.named(err)
				}
			}
		}
	}
	return problems, err
}
