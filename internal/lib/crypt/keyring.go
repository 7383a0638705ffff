package crypt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// MaxSources bounds the files and plugins of --encryption-key, and the files of --recovery-key.
const MaxSources = 8

// Keyring has the keys that a process was given. It reads its files again for each use, so it follows a rotation.
// It is safe for concurrent use. A nil Keyring has no keys: Unwrap then says which key is needed.
type Keyring struct {
	files   []*keySource
	plugins []*plugin
}

// keySource is a file of --encryption-key or --recovery-key.
type keySource struct {
	path     string
	recovery bool // of --recovery-key
	once     bool // a pipe, which can be read only once

	mu   sync.Mutex
	keys []FileKey // from the last time that the file was valid
}

// Open returns the keyring for the values of --encryption-key and --recovery-key, or nil if both are empty. It reads
// the files, and does not call the plugins yet. A file of keys may also hold the private half of a recovery key.
func Open(keys, recoveryKeys []string) (*Keyring, error) {
	switch {
	case len(keys) == 0 && len(recoveryKeys) == 0:
		return nil, nil
	case len(keys) == 0:
		return nil, errors.New("--recovery-key needs --encryption-key; to read data with the private half of a recovery key, give its file as --encryption-key")
	case max(len(keys), len(recoveryKeys)) > MaxSources:
		return nil, fmt.Errorf("--encryption-key and --recovery-key may each have at most %d items", MaxSources)
	}
	r := &Keyring{}
	for i, source := range slices.Concat(keys, recoveryKeys) {
		if err := r.add(source, i >= len(keys)); err != nil {
			r.Close()
			return nil, err
		}
	}
	return r, nil
}

// add adds a key file or the address of a KMS plugin; recovery says that it is of --recovery-key. A key given in place
// of a path is refused without being quoted. A file that is not regular, such as a pipe, is read only once.
func (r *Keyring) add(source string, recovery bool) error {
	if strings.HasPrefix(source, "holdfast-") && strings.Contains(source, "-1:") { // K4
		return errors.New("--encryption-key and --recovery-key take the path of a file, not the key itself")
	}
	if IsPlugin(source) && !recovery {
		p, err := newPlugin(source)
		if err == nil {
			r.plugins = append(r.plugins, p)
		}
		return err
	}
	f := &keySource{path: source, recovery: recovery}
	if _, err := f.read(); err != nil {
		return err
	}
	info, err := os.Stat(source)
	f.once = err == nil && !info.Mode().IsRegular()
	r.files = append(r.files, f)
	return nil
}

// Close ends the connections to plugins.
func (r *Keyring) Close() {
	if r == nil {
		return
	}
	for _, p := range r.plugins {
		p.conn.Close()
	}
}

// read returns the keys of the file. If the file is not valid now, it returns the last valid keys and the error.
func (f *keySource) read() ([]FileKey, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.once {
		return f.keys, nil
	}
	keys, err := ReadFile(f.path)
	switch {
	case err != nil:
	case f.recovery && slices.ContainsFunc(keys, FileKey.opens):
		err = fmt.Errorf("--recovery-key takes the public half of a recovery key, but %s has a private key", f.path)
	case !f.recovery && slices.ContainsFunc(keys, func(k FileKey) bool { return !k.opens() }):
		err = fmt.Errorf("%s has the public half of a recovery key, which belongs in --recovery-key and cannot decrypt", f.path)
	default:
		f.keys = keys
	}
	return f.keys, err
}

// Key is a key that a keyring lists.
type Key struct {
	ID     MasterID
	Source string // the file, or the address of the plugin
	// Current reports that new data keys are wrapped with it. That is so for the first master key of a file, for a
	// plugin's key and for recovery keys. The other keys of a file only open older data.
	Current bool

	file   FileKey
	plugin *plugin
}

// Keys returns the keys that are listed now. With an error it returns the others: the last valid keys of a file that
// is not valid now, and nothing for a plugin that is unavailable.
func (r *Keyring) Keys(ctx context.Context) ([]Key, error) { return r.keys(ctx, statusAge) }

// RecentKeys is Keys for a report to an operator, who may have just rotated a plugin's key and want to disable the
// old one.
func (r *Keyring) RecentKeys(ctx context.Context) ([]Key, error) { return r.keys(ctx, recentStatusAge) }

// keys uses answers of plugins that are up to maxAge old.
func (r *Keyring) keys(ctx context.Context, maxAge time.Duration) ([]Key, error) {
	keys, fileErr := r.fileKeys()
	keys, pluginErr := r.addPluginKeys(ctx, keys, maxAge)
	return keys, cmp.Or(fileErr, pluginErr)
}

// fileKeys reads the key files again and returns their keys, and the first error. An unreadable file contributes its
// last valid keys. Current marks those that encrypt new data: each file's first master key, and recovery keys.
func (r *Keyring) fileKeys() (keys []Key, failure error) {
	if r == nil {
		return nil, nil
	}
	for _, f := range r.files {
		listed, err := f.read()
		failure = cmp.Or(failure, err)
		newest := slices.IndexFunc(listed, func(k FileKey) bool { return !k.id.IsRecovery() })
		for i, k := range listed {
			keys = append(keys, Key{ID: k.id, Source: f.path, Current: i == newest || k.id.IsRecovery(), file: k})
		}
	}
	return keys, failure
}

// addPluginKeys appends the current key of each KMS plugin that answers, and returns the first error of the others.
func (r *Keyring) addPluginKeys(ctx context.Context, keys []Key, maxAge time.Duration) (_ []Key, failure error) {
	if r == nil {
		return keys, nil
	}
	for _, p := range r.plugins {
		id, err := p.current(ctx, maxAge)
		if failure = cmp.Or(failure, err); err == nil {
			keys = append(keys, Key{ID: id, Source: p.address, Current: true, plugin: p})
		}
	}
	return keys, failure
}

// Wrap wraps key with each current key. It fails with ErrUnavailable while any plugin is. For a file that is not valid
// now, it uses the last valid keys.
func (r *Keyring) Wrap(ctx context.Context, key *DataKey) ([]Wrapping, error) {
	return r.wrapNew(ctx, key, false)
}

// WrapShared is Wrap for data that other members read. It also uses the older keys of a file, because a member that
// has not yet received the rotated file has only those.
func (r *Keyring) WrapShared(ctx context.Context, key *DataKey) ([]Wrapping, error) {
	return r.wrapNew(ctx, key, true)
}

// wrapNew encrypts a data key with each current key, and with the older keys of the files too if older is set. An
// unavailable plugin is an error; an unreadable file is not, and its last valid keys are used.
func (r *Keyring) wrapNew(ctx context.Context, key *DataKey, older bool) ([]Wrapping, error) {
	if r == nil {
		return nil, errors.New("there is no --encryption-key")
	}
	keys, _ := r.fileKeys()
	keys, err := r.addPluginKeys(ctx, keys, statusAge)
	if err != nil {
		return nil, err
	}
	return addWrappings(ctx, key, nil, slices.DeleteFunc(keys, func(k Key) bool { return !k.Current && !older }))
}

// addWrappings encrypts the data key with each of keys that has not done so yet, and appends the results to wrappings.
// A plugin may have rotated its key meanwhile, so the id of the result is checked again.
func addWrappings(ctx context.Context, key *DataKey, wrappings []Wrapping, keys []Key) ([]Wrapping, error) {
	has := func(id MasterID) bool {
		return slices.ContainsFunc(wrappings, func(w Wrapping) bool { return w.Master == id })
	}
	for _, k := range keys {
		if has(k.ID) {
			continue
		}
		var w Wrapping
		var err error
		if k.plugin != nil {
			w, err = k.plugin.wrap(ctx, key, k.ID)
		} else {
			w, err = k.file.wrap(key)
		}
		if err != nil {
			return nil, err
		}
		if !has(w.Master) {
			wrappings = append(wrappings, w)
		}
	}
	return wrappings, nil
}

// Rewrap brings the stored wrappings of key up to date, and reports whether they have changed. It adds one for each
// current key and drops those of keys that are no longer listed. The caller stores the added ones first.
//
// It drops a wrapping only for one of the same kind: those of recovery keys stay without --recovery-key, and those of
// master keys stay while only the private half of a recovery key is given. While any file or plugin fails, it changes
// nothing and returns the error. It does the same if no listed key opens the stored wrappings. That is a wrong file and
// not a rotation, and to follow it would lock out the right one.
func (r *Keyring) Rewrap(ctx context.Context, key *DataKey, stored []Wrapping) (wrappings []Wrapping, changed bool, err error) {
	keys, err := r.Keys(ctx)
	if err != nil {
		return stored, false, err
	}
	wrappings = slices.DeleteFunc(slices.Clone(stored), func(w Wrapping) bool {
		listed := slices.ContainsFunc(keys, func(k Key) bool { return k.ID == w.Master })
		replaced := slices.ContainsFunc(keys, func(k Key) bool {
			return k.ID.IsRecovery() == w.Master.IsRecovery() && k.file.private == nil
		})
		return !listed && replaced
	})
	if wrappings, err = addWrappings(ctx, key, wrappings, slices.DeleteFunc(keys, func(k Key) bool { return !k.Current })); err != nil {
		return stored, false, err
	}
	if slices.Equal(Masters(wrappings), Masters(stored)) {
		return wrappings, false, nil
	}
	if _, err := r.Unwrap(ctx, stored); IsKeyProblem(err) {
		return stored, false, err
	}
	return wrappings, true, nil
}

// Unwrap opens any one of the wrappings of a data key. It tries files before plugins. The error is ErrUnavailable if a
// plugin might open one later, ErrDamaged if a key fails on its own wrapping, and otherwise a *KeyError.
func (r *Keyring) Unwrap(ctx context.Context, wrappings []Wrapping) (*DataKey, error) {
	if len(wrappings) == 0 {
		return nil, fmt.Errorf("%w: it has no wrapping", ErrDamaged)
	}
	missing := &KeyError{Needed: wrappings}
	var damage, unavailable error
	keys, _ := r.fileKeys()
	for _, k := range keys {
		if !k.file.opens() {
			continue
		}
		missing.Given = append(missing.Given, string(k.ID))
		for _, w := range wrappings {
			if w.Master != k.ID {
				continue
			}
			key, err := k.file.unwrap(w)
			if err == nil {
				return key, nil
			}
			damage = err
		}
	}
	if r == nil {
		return nil, missing
	}
	for _, p := range r.plugins {
		missing.Given = append(missing.Given, p.address)
		for _, w := range wrappings {
			if !w.Master.IsPlugin() { // a plugin also decrypts with its earlier keys, so any id may do
				continue
			}
			key, err := p.unwrap(ctx, w)
			switch {
			case err == nil:
				return key, nil
			case errors.Is(err, ErrUnavailable):
				unavailable = fmt.Errorf("the data needs %s, but %w", w.Name(), err)
			default:
				missing.Plugin = err
			}
		}
	}
	return nil, cmp.Or(unavailable, damage, error(missing))
}
