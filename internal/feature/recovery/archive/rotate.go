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

// writeKeyObjects stores a wrapped data key in keyCopies objects, and reads each back. They get a higher generation than the
// objects in old, so that their names sort after those that they replace.
func (s *encryptedStore) writeKeyObjects(ctx context.Context, ref keyRef, old []keyObject, wrappings []crypt.Wrapping) error {
	generation := uint64(1)
	for _, o := range old {
		generation = max(generation, o.generation+1)
	}
	if max(ref.number, generation) > math.MaxUint32 {
		return fmt.Errorf("%s has an object with the highest possible number, which Holdfast has not written", s.plain.join(keysFolder))
	}
	content := encodeRecord(keyMagic, crypt.Encode(wrappings))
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

// Rewrap follows a rotation of master keys: it wraps the timeline's data keys with the master keys that are configured now, and
// replaces damaged and missing key objects. No other file changes. It reports whether it has written anything.
//
// Only if owner is set does a master key that is no longer configured lose its access; others cannot know whether it is still in
// use (C9). The timeline then gets a new data key, because whoever has such a master key may also have a copy of the old object.
func (tl *Timeline) Rewrap(ctx context.Context, owner bool) (changed bool, err error) {
	s := tl.encrypted
	if s == nil {
		return false, nil
	}
	if _, err := s.refresh(ctx); err != nil {
		return false, err
	}
	// All data keys get their new objects before any old one goes. So after a kill, the old master key opens all of them, or the new one does.
	var replaced []keyObject
	var last rewrapping // of the data key for new files
	for _, ref := range s.dataKeys() {
		r, err := s.rewrapKey(ctx, ref, owner)
		if changed = changed || r.written; err != nil {
			return changed, err
		}
		if !r.skipped {
			replaced, last = append(replaced, r.replaced...), r
		}
	}
	if last.masterRemoved {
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

// rewrapping is what rewrapKey has done for one data key.
type rewrapping struct {
	skipped       bool
	written       bool        // it has new key objects
	masterRemoved bool        // a master key no longer opens it
	replaced      []keyObject // these can be removed
}

// rewrapKey stores a data key anew, unless its newest keyCopies objects are intact and wrapped by exactly the wanted master keys.
// It removes nothing: the result lists the superseded objects, once the wanted wrappings have been shown to open.
// owner allows it to drop master keys that are no longer configured.
func (s *encryptedStore) rewrapKey(ctx context.Context, ref keyRef, owner bool) (r rewrapping, err error) {
	key, err := s.dataKey(ctx, ref.id)
	if isDamage(err) {
		return rewrapping{skipped: true}, nil // readers report the files that need it
	} else if err != nil {
		return r, err
	}
	objects, err := s.read(ctx, ref.id)
	if err != nil || len(objects) == 0 && !owner { // without objects, somebody is deleting the timeline
		return rewrapping{skipped: true}, err
	}
	stored := wrappingsOf(objects)
	want, err := s.wantedWrappings(ctx, ref, key, stored, owner)
	if err != nil {
		return r, err
	}
	masters := crypt.Masters(want)
	r.masterRemoved = slices.ContainsFunc(stored, func(w crypt.Wrapping) bool { return !slices.Contains(masters, w.Master) })
	outdated := func(o keyObject) bool { return !slices.Equal(crypt.Masters(o.wrappings), masters) }
	superseded := len(objects) - keyCopies
	if superseded < 0 || slices.ContainsFunc(objects[superseded:], outdated) {
		if err := s.writeKeyObjects(ctx, ref, objects, want); err != nil {
			return r, err
		}
		superseded, r.written = len(objects), true
	}
	if r.replaced = objects[:superseded]; superseded > 0 {
		if _, err := s.plain.Keys.Keyring().Unwrap(ctx, want); err != nil {
			return r, fmt.Errorf("check the wrappings of the data key %v: %w", ref.id, err)
		}
	}
	return r, nil
}

// wantedWrappings returns a data key wrapped by the master keys that are configured now. Unless the caller is the timeline's
// owner, the stored wrappings by other master keys stay, because the owner may need them. It also remembers the result in memory.
func (s *encryptedStore) wantedWrappings(ctx context.Context, ref keyRef, key *crypt.DataKey, stored []crypt.Wrapping, owner bool) ([]crypt.Wrapping, error) {
	keys := s.plain.Keys
	want, _, err := keys.Keyring().Rewrap(ctx, key, stored)
	if _, locked := errors.AsType[*crypt.KeyError](err); locked && owner {
		// If the listed keys open the wrappings in memory, they are the right ones, and somebody else has replaced the objects.
		want, _, err = keys.Keyring().Rewrap(ctx, key, slices.Concat(stored, keys.held(ref.timeline)[ref].wrappings))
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
