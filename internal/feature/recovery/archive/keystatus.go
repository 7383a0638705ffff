package archive

import (
	"context"
	"errors"
	"slices"
	"strings"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
)

// ListEncryption returns the encryption of each timeline in an object store, ordered by name. It needs no key.
func ListEncryption(ctx context.Context, objects objstore.Store) (all []*holdfastpb.LineKeys, err error) {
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

// Encryption reports whether the timeline is encrypted, which keys each open all of it, and what is wrong with its key
// objects. During a rotation a key may open only some files; it is left out. Encryption needs no key.
func (tl *Timeline) Encryption(ctx context.Context) (e *holdfastpb.LineKeys, err error) {
	e = &holdfastpb.LineKeys{Folder: tl.Folder, Encrypted: tl.Encrypted()}
	if !e.Encrypted {
		if e.Encrypted, err = tl.hasLostKeyObjects(ctx); e.Encrypted {
			e.Damage = errKeyObjectsLost.Error()
		}
		return e, err
	}
	dataKeys, err := tl.readKeyObjects(ctx)
	all := slices.Concat(dataKeys...)
	for _, id := range crypt.Masters(wrappingsOf(all)) {
		cannotOpen := func(objects []keyObject) bool { return !slices.Contains(crypt.Masters(wrappingsOf(objects)), id) }
		if !slices.ContainsFunc(dataKeys, cannotOpen) {
			e.Keys = append(e.Keys, string(id))
		}
	}
	for _, o := range all {
		if o.problem != nil {
			e.Damage = strings.TrimPrefix(e.Damage+"\n"+o.problem.Error(), "\n")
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

// readKeyObjects returns the objects of each data key of an encrypted timeline.
func (tl *Timeline) readKeyObjects(ctx context.Context) (keys [][]keyObject, err error) {
	for _, ref := range tl.encrypted.dataKeys() {
		objects, err := tl.encrypted.read(ctx, ref.id)
		if err != nil {
			return nil, err
		}
		keys = append(keys, objects)
	}
	return keys, nil
}

// verifyKeyObjects tries to unwrap each stored copy of the timeline's data keys, and returns a FileError for each damaged one.
// err means that the given master keys open no copy of some data key, or that the object store has failed.
func (tl *Timeline) verifyKeyObjects(ctx context.Context) (problems []error, err error) {
	dataKeys, err := tl.readKeyObjects(ctx)
	for _, o := range slices.Concat(dataKeys...) {
		if o.problem != nil {
			problems = append(problems, o.problem)
		} else if _, err := tl.Keys.Keyring().Unwrap(ctx, o.wrappings); errors.Is(err, crypt.ErrDamaged) {
			problems = append(problems, &FileError{Path: o.path, Err: ErrDamaged})
		} else if err != nil { // another object of the data key may have a wrapping for these keys
			if _, err := tl.encrypted.dataKey(ctx, o.id); err != nil && !isDamage(err) {
				return nil, tl.named(err)
			}
		}
	}
	return problems, err
}
