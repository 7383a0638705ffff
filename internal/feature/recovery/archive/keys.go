package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/lazy"
)

// A timeline is encrypted if its folder "keys" has a key object. A key object holds the wrappings of one data key. Data keys
// are numbered, and new files get the last. Each has two objects, because the loss of the only one would cost all its files.

const (
	keysFolder = "keys"
	keyMagic   = "HFARCKEY"
	keyCopies  = 2
)

// keyName matches the name of a key object: the timeline, the number and id of the data key, a generation, and a unique suffix.
var keyName = lazy.Regexp(`^([0-9a-f]{16})-([0-9a-f]{8})-([0-9a-f]{16})-([0-9a-f]{8})-[0-9a-f]{8}$`)

// errKeyObjectsLost is the error for an encrypted file in a timeline that looks plain.
var errKeyObjectsLost = errors.New(`the folder "keys" of its line is missing or empty`)

// Keys opens encrypted timelines. It keeps the data keys that it has unwrapped, so that a running member does not depend on a KMS
// plugin. A nil Keys opens none. Any goroutine may use it.
type Keys struct {
	ring *crypt.Keyring

	mu        sync.Mutex
	unwrapped map[keyRef]heldKey
}

// heldKey is a data key in memory, with the wrappings that this process has last opened or written.
type heldKey struct {
	key       *crypt.DataKey
	wrappings []crypt.Wrapping
}

// NewKeys returns the Keys for a keyring, or nil if that is nil.
func NewKeys(ring *crypt.Keyring) *Keys {
	if ring == nil {
		return nil
	}
	return &Keys{ring: ring, unwrapped: map[keyRef]heldKey{}}
}

// Keyring returns the master keys.
func (k *Keys) Keyring() *crypt.Keyring {
	if k == nil {
		return nil
	}
	return k.ring
}

// held returns the unwrapped data keys of a timeline.
func (k *Keys) held(timeline string) map[keyRef]heldKey {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	found := maps.Clone(k.unwrapped)
	maps.DeleteFunc(found, func(ref keyRef, _ heldKey) bool { return ref.timeline != timeline })
	return found
}

func (k *Keys) keep(ref keyRef, key *crypt.DataKey, wrappings []crypt.Wrapping) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unwrapped[ref] = heldKey{key, wrappings}
}

// keyRef names a data key of a timeline.
type keyRef struct {
	timeline string
	number   uint64
	id       crypt.KeyID
}

// keyObject is a key object as its name describes it.
type keyObject struct {
	keyRef
	generation uint64
	path       string
	size       int64

	// read sets one of these.
	wrappings []crypt.Wrapping
	problem   error // a FileError for which IsUnusable holds
}

// listKeyObjects lists the objects that hold the timeline's wrapped data keys, ordered by name, without reading them.
// A name is timeline-number-id-generation-suffix, where number and id are those of the data key.
func (tl *Timeline) listKeyObjects(ctx context.Context) (objects []keyObject, err error) {
	entries, err := tl.ObjectStore.List(ctx, tl.join(keysFolder), "")
	if err != nil {
		return nil, fmt.Errorf("list the archive: %w", err)
	}
	for _, e := range entries {
		if match := keyName().FindStringSubmatch(e.Name); match != nil {
			numbers := parseHex([]string{match[2], match[4]})
			o := keyObject{keyRef: keyRef{timeline: match[1], number: numbers[0]}, generation: numbers[1], path: tl.join(keysFolder + "/" + e.Name), size: e.Size}
			_ = o.id.UnmarshalText([]byte(match[3])) // the pattern has matched
			objects = append(objects, o)
		}
	}
	return objects, nil
}

// detectEncryption sets tl up to decrypt and encrypt its files if its folder has wrapped data keys. The ciphers depend on
// the name that the folder had at first, which is part of the names of those key objects.
func (tl *Timeline) detectEncryption(ctx context.Context) error {
	objects, err := tl.listKeyObjects(ctx)
	if len(objects) == 0 {
		return err
	}
	name := tl.Folder
	if !slices.ContainsFunc(objects, func(o keyObject) bool { return o.timeline == name }) {
		name = objects[0].timeline // the folder was renamed, or is the root of the store
	}
	tl.encrypted = &encryptedStore{Store: tl.ObjectStore, plain: *tl, firstFolder: name}
	tl.encrypted.setObjects(objects)
	return nil
}

// Encrypt makes a new timeline an encrypted one. The timeline must have Keys, and its folder must exist and have no plain file but "about".
func (tl *Timeline) Encrypt(ctx context.Context) error {
	s := &encryptedStore{Store: tl.ObjectStore, plain: *tl, firstFolder: tl.Folder}
	_, err := s.refresh(ctx) // an earlier attempt may have left a key
	if err == nil {
		_, err = s.writingKey(ctx) // creates the data key if there is none
	}
	tl.encrypted = s
	return err
}

// Encrypted reports whether the timeline is encrypted.
func (tl *Timeline) Encrypted() bool { return tl.encrypted != nil }

// Unlock returns an error if the timeline is encrypted and tl.Keys cannot unwrap its newest data key. If master keys
// were given, a damaged data key is no error, because a writer then makes a new one.
func (tl *Timeline) Unlock(ctx context.Context) error { return tl.named(tl.unlock(ctx)) }

// unlock is Unlock without the timeline's folder in the error.
func (tl *Timeline) unlock(ctx context.Context) error {
	if !tl.Encrypted() {
		return nil
	}
	_, err := tl.encrypted.dataKey(ctx, tl.encrypted.newestKey().id)
	if isDamage(err) && tl.Keys == nil {
		err = ErrNoKey
	}
	if isDamage(err) {
		return nil
	}
	return err
}

// ErrNoKey means that a timeline is encrypted and no key was given. If the timeline tells which key it needs, the error is a crypt.KeyError instead.
var ErrNoKey = errors.New("it is encrypted, and there is no --encryption-key")

// IsLocked reports whether an error is about the keys that were given, and says nothing about the files.
func IsLocked(err error) bool {
	return crypt.IsKeyProblem(err) || errors.Is(err, ErrNoKey)
}

func isDamage(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, ErrNewer) }

// named adds the timeline's folder to an error, if there is one. The API returns this text, so it says "line".
func (tl *Timeline) named(err error) error {
	if err == nil || tl.Folder == "" {
		return err
	}
	return fmt.Errorf("the timeline %s: %w", tl.Folder, err)
}

// setObjects keeps the key objects of this timeline. Those that were copied from another timeline open nothing here.
func (s *encryptedStore) setObjects(objects []keyObject) []keyObject {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects = slices.DeleteFunc(objects, func(o keyObject) bool { return o.timeline != s.firstFolder })
	return s.objects
}

// refresh lists the key objects again, and returns them.
func (s *encryptedStore) refresh(ctx context.Context) ([]keyObject, error) {
	objects, err := s.plain.listKeyObjects(ctx)
	if err != nil {
		return nil, err
	}
	return s.setObjects(objects), nil
}

// dataKeys returns the timeline's data keys in order: those that were listed, and those that this process has unwrapped or made.
func (s *encryptedStore) dataKeys() []keyRef {
	refs := slices.Collect(maps.Keys(s.plain.Keys.held(s.firstFolder)))
	s.mu.Lock()
	for _, o := range s.objects {
		refs = append(refs, o.keyRef)
	}
	s.mu.Unlock()
	slices.SortFunc(refs, func(a, b keyRef) int {
		return cmp.Or(cmp.Compare(a.number, b.number), slices.Compare(a.id[:], b.id[:]))
	})
	return slices.Compact(refs)
}

// newestKey returns the last data key, or the zero keyRef.
func (s *encryptedStore) newestKey() (ref keyRef) {
	if refs := s.dataKeys(); len(refs) > 0 {
		ref = refs[len(refs)-1]
	}
	return ref
}

// maxListings is how often the objects of a data key are listed while the leader replaces them.
const maxListings = 5

// read reads the objects that hold the wrapped copies of a data key, the newest last. A damaged one is returned with its problem
// set. If one has vanished since it was listed, a key rotation has replaced it, and read lists again. An error is a failure of
// the object store.
func (s *encryptedStore) read(ctx context.Context, id crypt.KeyID) (objects []keyObject, err error) {
	for listings, replaced := 0, true; replaced && listings < maxListings; listings++ {
		listed, err := s.refresh(ctx)
		if err != nil {
			return nil, err
		}
		objects, replaced = nil, false
		for _, o := range listed {
			if o.id != id {
				continue
			}
			o.wrappings, o.problem = s.readWrappings(ctx, &o)
			switch {
			case errors.Is(o.problem, objstore.ErrNotFound):
				replaced = true
			case IgnoreUnusable(o.problem) != nil:
				return nil, errors.Unwrap(o.problem)
			default:
				objects = append(objects, o)
			}
		}
	}
	return objects, nil
}

func (s *encryptedStore) readWrappings(ctx context.Context, o *keyObject) ([]crypt.Wrapping, error) {
	body, err := s.plain.readRecord(ctx, o.path, keyMagic, int(min(o.size, crypt.MaxEncodedBytes)))
	if err != nil {
		return nil, err
	}
	wrappings, err := crypt.Decode(body.Rest())
	if err != nil || wrappings[0].DataKey != o.id {
		return nil, &FileError{Path: o.path, Err: ErrDamaged}
	}
	return wrappings, nil
}

// wrappingsOf returns the wrappings (a data key, encrypted by one master key) in all intact objects, the newest first and each
// once.
func wrappingsOf(objects []keyObject) (all []crypt.Wrapping) {
	for _, o := range slices.Backward(objects) {
		for _, w := range o.wrappings {
			if !slices.ContainsFunc(all, func(have crypt.Wrapping) bool { return have.Master == w.Master && slices.Equal(have.Sealed, w.Sealed) }) {
				all = append(all, w)
			}
		}
	}
	return all
}

// dataKey returns the data key with an id: from memory, or else by unwrapping it with a master key. The error is ErrDamaged
// only if the stored key is lost or damaged, never because the right master key is missing.
func (s *encryptedStore) dataKey(ctx context.Context, id crypt.KeyID) (*crypt.DataKey, error) {
	keys := s.plain.Keys
	for ref, held := range keys.held(s.firstFolder) {
		if ref.id == id {
			return held.key, nil
		}
	}
	objects, err := s.read(ctx, id)
	if err != nil {
		return nil, err
	}
	key, err := keys.Keyring().Unwrap(ctx, wrappingsOf(objects))
	switch {
	case err == nil:
		keys.keep(objects[0].keyRef, key, wrappingsOf(objects))
	case !errors.Is(err, crypt.ErrDamaged):
	case slices.ContainsFunc(objects, func(o keyObject) bool { return errors.Is(o.problem, ErrNewer) }):
		err = fmt.Errorf("%w: the objects of its data key %v have a newer format", ErrNewer, id)
	default:
		err = fmt.Errorf("%w: the folder %q has no intact object of its data key %v", ErrDamaged, keysFolder, id)
	}
	return key, err
}

// writingKey returns the data key for new files. It makes one if the timeline has none, or if the last one is lost.
func (s *encryptedStore) writingKey(ctx context.Context) (*crypt.DataKey, error) {
	key, err := s.dataKey(ctx, s.newestKey().id)
	if isDamage(err) {
		return s.addKey(ctx)
	}
	return key, err
}
