package archive

import (
	"context"
	"errors"
	"slices"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
)

// Encryption says whether a line is encrypted, and which master keys and recovery keys open it.
type Encryption struct {
	Folder    string // of the line; empty if the store begins there
	Encrypted bool
	Masters   []crypt.MasterID // each of these opens the whole line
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

// ListEncryption returns the encryption of each line in an object store, ordered by name. It needs no key.
func ListEncryption(ctx context.Context, b objstore.Store) (all []Encryption, err error) {
	lines, err := Lines(ctx, b, nil)
	if err != nil {
		return nil, err
	}
	for _, l := range lines {
		e, err := l.Encryption(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	return all, nil
}

// Encryption reads the key objects of the line. It needs no key.
func (l *Line) Encryption(ctx context.Context) (e Encryption, err error) {
	e = Encryption{Folder: l.Folder, Encrypted: l.Encrypted()}
	if !e.Encrypted {
		if e.Encrypted, err = l.hasLostKeyObjects(ctx); e.Encrypted {
			e.Damage = errKeyObjectsLost
		}
		return e, err
	}
	keys, err := l.readKeyObjects(ctx)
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

// hasLostKeyObjects reports whether a line without key objects has an encrypted base.
func (l *Line) hasLostKeyObjects(ctx context.Context) (bool, error) {
	bases, err := l.FilesAfter(ctx, Base, File{})
	if len(bases) == 0 {
		return false, err
	}
	_, err = l.Open(ctx, &bases[len(bases)-1])
	if _, unusable := Unusable(err); unusable || errors.Is(err, errKeyObjectsLost) {
		return errors.Is(err, errKeyObjectsLost), nil // other faults of a file are for Verify
	}
	return false, err
}

// readKeyObjects returns the objects of each data key.
func (l *Line) readKeyObjects(ctx context.Context) (keys [][]keyObject, err error) {
	if !l.Encrypted() {
		return nil, nil
	}
	for _, ref := range l.encrypted.dataKeys() {
		objects, err := l.encrypted.read(ctx, ref.id)
		if err != nil {
			return nil, err
		}
		keys = append(keys, objects)
	}
	return keys, nil
}

// verifyKeyObjects returns a FileError for each damaged key object. The error says that a data key does not open with the line's keys, or that
// the object store has failed.
func (l *Line) verifyKeyObjects(ctx context.Context) (problems []error, err error) {
	keys, err := l.readKeyObjects(ctx)
	for _, objects := range keys {
		for _, o := range objects {
			if o.problem != nil {
				problems = append(problems, o.problem)
				continue
			}
			_, err := l.Keys.Keyring().Unwrap(ctx, o.wrappings)
			if errors.Is(err, crypt.ErrDamaged) {
				problems = append(problems, &FileError{Path: o.path, Err: ErrDamaged})
			} else if err != nil {
				if _, err := l.encrypted.dataKey(ctx, o.id); err != nil && !isDamage(err) { // another object may have a wrapping for these keys
					return nil, l.named(err)
				}
			}
		}
	}
	return problems, err
}
