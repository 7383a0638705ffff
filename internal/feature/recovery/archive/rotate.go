package archive

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"

	"holdfast/internal/lib/crypt"
)

// This file writes and replaces key objects. Objects never change (objstore, U1), so new wrappings get new objects of a later generation. An
// object is removed only for one with a later name that was read back. So writers that are killed, or that run at the same time, never
// remove the last one (C8).

// addKey makes the timeline's next data key.
func (s *encryptedStore) addKey(ctx context.Context) (*crypt.DataKey, error) {
	key := crypt.NewDataKey()
	ref := keyRef{s.firstFolder, s.newestKey().number + 1, key.ID()}
	wrappings, err := s.plain.Keys.Keyring().WrapShared(ctx, key)
	if err == nil {
		err = s.writeKeyObjects(ctx, ref, nil, wrappings)
	}
	if err != nil {
		return nil, fmt.Errorf("make a data key for the archive: %w", err)
	}
	s.plain.Keys.keep(ref, key, wrappings)
	return key, nil
}

// writeKeyObjects writes the copies of a data key's wrappings, with later names than those of old, and reads them back.
func (s *encryptedStore) writeKeyObjects(ctx context.Context, ref keyRef, old []keyObject, wrappings []crypt.Wrapping) error {
	generation := uint64(1)
	for _, o := range old {
		generation = max(generation, o.generation+1)
	}
	if max(ref.number, generation) > math.MaxUint32 {
		return fmt.Errorf("%s has an object with the highest possible number, which Holdfast has not written", s.plain.join(keysFolder))
	}
	content := encodeRecord(keyMagic, keyVersion, crypt.Encode(wrappings))
	for range keyCopies {
		var unique [4]byte
		rand.Read(unique[:]) // never fails
		name := fmt.Sprintf("%s/%s-%08x-%v-%08x-%x", keysFolder, ref.timeline, ref.number, ref.id, generation, unique)
		o := keyObject{keyRef: ref, path: s.plain.join(name), size: int64(len(content))}
		if err := s.Store.Put(ctx, o.path, content); err != nil {
			return err
		}
		if _, err := s.readWrappings(ctx, &o); err != nil {
			return fmt.Errorf("read a key object back: %v", err) // not %w: the file that needs the key is not damaged
		}
	}
	return nil
}

// Rewrap wraps the timeline's data keys with the master keys that are listed now, and replaces damaged and missing key objects. No
// other file changes. It reports whether it has written anything.
//
// Only the owner of a timeline removes the wrappings of keys that are not listed (C9). The timeline then gets a new data key, because
// whoever has such a master key may also have a copy of the old object.
func (tl *Timeline) Rewrap(ctx context.Context, owner bool) (changed bool, err error) {
	s, ring := tl.encrypted, tl.Keys.Keyring()
	if s == nil {
		return false, nil
	}
	if _, err := s.refresh(ctx); err != nil {
		return false, err
	}
	// All data keys get their new objects before any old one goes. So after a kill, the old master key opens all of them, or the new one does.
	var replaced []keyObject
	retire := false
	for _, ref := range s.dataKeys() {
		key, err := s.dataKey(ctx, ref.id)
		if isDamage(err) {
			continue // readers report the files that need it
		} else if err != nil {
			return changed, err
		}
		objects, err := s.read(ctx, ref.id)
		if err != nil {
			return changed, err
		}
		if len(objects) == 0 && !owner {
			continue // somebody is deleting the timeline
		}
		stored := wrappingsOf(objects)
		want, err := s.wantedWrappings(ctx, ref, key, stored, owner)
		if err != nil {
			return changed, err
		}
		masters := crypt.Masters(want)
		retire = slices.ContainsFunc(stored, func(w crypt.Wrapping) bool { return !slices.Contains(masters, w.Master) })
		outdated := func(o keyObject) bool { return !slices.Equal(crypt.Masters(o.wrappings), masters) }
		old := len(objects) - keyCopies
		if old < 0 || slices.ContainsFunc(objects[old:], outdated) {
			if err := s.writeKeyObjects(ctx, ref, objects, want); err != nil {
				return changed, err
			}
			old, changed = len(objects), true
		}
		if old > 0 {
			if _, err := ring.Unwrap(ctx, want); err != nil {
				return changed, fmt.Errorf("check the wrappings of the data key %v: %w", ref.id, err)
			}
			replaced = append(replaced, objects[:old]...)
		}
	}
	if retire {
		if _, err := s.addKey(ctx); err != nil {
			return changed, err
		}
		changed = true
	}
	for _, o := range replaced {
		if err := s.Store.Remove(ctx, o.path); err != nil {
			return changed, fmt.Errorf("remove an old key object: %w", err)
		}
	}
	return changed, nil
}

// wantedWrappings returns the wrappings that a data key should have instead of the stored ones.
func (s *encryptedStore) wantedWrappings(ctx context.Context, ref keyRef, key *crypt.DataKey, stored []crypt.Wrapping, owner bool) ([]crypt.Wrapping, error) {
	keys := s.plain.Keys
	want, _, err := keys.Keyring().Rewrap(ctx, key, stored)
	if _, locked := errors.AsType[*crypt.KeyError](err); locked && owner {
		// If the listed keys open the wrappings in memory, they are the right ones, and somebody else has replaced the objects.
		want, _, err = keys.Keyring().Rewrap(ctx, key, slices.Concat(stored, keys.find(func(r keyRef) bool { return r == ref })[ref].wrappings))
	}
	if err != nil {
		return nil, err
	}
	for _, w := range stored {
		if !owner && !slices.Contains(crypt.Masters(want), w.Master) {
			want = append(want, w)
		}
	}
	keys.keep(ref, key, want)
	return want, nil
}
