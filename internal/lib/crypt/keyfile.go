package crypt

import (
	"bytes"
	"crypto/hpke"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/charset"
	"holdfast/internal/lib/directory"
)

// A key file has one key on each line, the newest first. A line is a label and, in base64, the key and its CRC-32.
// Empty lines and lines that begin with # are ignored.
const (
	masterLabel  = "holdfast-key-1:"
	privateLabel = "holdfast-recovery-private-1:"
	publicLabel  = "holdfast-recovery-public-1:"
)

// Limits of a key file.
const (
	MaxFileKeys  = 64
	maxFileBytes = 1 << 20
)

// The cipher suite of recovery keys. They are kept for years, so it is one that resists quantum computers.
var (
	recoveryKEM  = hpke.MLKEM768X25519()
	recoveryKDF  = hpke.HKDFSHA256()
	recoveryAEAD = hpke.AES256GCM()
)

// FileKey is a key of a file: a master key, or one half of a recovery key.
type FileKey struct {
	id      MasterID
	secret  *[keyBytes]byte // of a master key
	public  hpke.PublicKey  // of either half of a recovery key
	private hpke.PrivateKey
}

// NewMasterKey returns a random master key.
func NewMasterKey() FileKey { return masterKeyOf(randomKey()) }

// NewRecoveryKey returns the halves of a random recovery key.
func NewRecoveryKey() (private, public FileKey) {
	key := must(recoveryKEM.GenerateKey())
	return recoveryKeyOf(key.PublicKey(), key), recoveryKeyOf(key.PublicKey(), nil)
}

func masterKeyOf(secret []byte) FileKey {
	return FileKey{id: idOf(filePrefix, derive(secret, "master key id", nil)), secret: (*[keyBytes]byte)(secret)}
}

func recoveryKeyOf(public hpke.PublicKey, private hpke.PrivateKey) FileKey {
	return FileKey{id: idOf(recoveryPrefix, public.Bytes()), public: public, private: private}
}

func idOf(prefix string, of []byte) MasterID {
	sum := sha256.Sum256(of)
	return MasterID(fmt.Sprintf("%s%x", prefix, sum[:8]))
}

// ID returns the id of the key. The halves of a recovery key have the same.
func (k FileKey) ID() MasterID { return k.id }

func (k FileKey) String() string { return string(k.id) }

// Line returns the key as a line of a key file, with its line break.
func (k FileKey) Line() string {
	var label string
	var key []byte
	switch {
	case k.secret != nil:
		label, key = masterLabel, k.secret[:]
	case k.private != nil:
		label, key = privateLabel, must(k.private.Bytes())
	default:
		label, key = publicLabel, k.public.Bytes()
	}
	return label + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(slices.Clone(key), crc32.ChecksumIEEE(key))) + "\n"
}

// opens reports whether the key can unwrap.
func (k FileKey) opens() bool { return k.secret != nil || k.private != nil }

// wrap encrypts a data key with k: by HPKE for a recovery key, which has no secret here, and by AES-GCM for a master
// key. The latter is decrypted again as a check.
func (k FileKey) wrap(key *DataKey) (Wrapping, error) {
	w := Wrapping{DataKey: key.id, Master: k.id}
	if k.secret == nil {
		var err error
		w.Sealed, err = hpke.Seal(k.public, recoveryKDF, recoveryAEAD, recoveryInfo(key.id), key.secret[:])
		return w, err
	}
	w.Sealed = newAEAD(derive(k.secret[:], "wrapping", nil)).Seal(nil, nil, key.secret[:], key.id[:])
	_, err := k.unwrap(w) // K3
	return w, err
}

// unwrap decrypts the data key in w, with a master key or the private half of a recovery key. w names this key, so a
// failure is damage and not a wrong key.
func (k FileKey) unwrap(w Wrapping) (*DataKey, error) {
	var secret []byte
	var err error
	if k.secret != nil {
		secret, err = newAEAD(derive(k.secret[:], "wrapping", nil)).Open(nil, nil, w.Sealed, w.DataKey[:])
	} else {
		secret, err = hpke.Open(k.private, recoveryKDF, recoveryAEAD, recoveryInfo(w.DataKey), w.Sealed)
	}
	if key := w.check(secret); err == nil && key != nil {
		return key, nil
	}
	return nil, fmt.Errorf("%w: it names %s, but that key does not open it", ErrDamaged, k.id)
}

func recoveryInfo(id KeyID) []byte { return append([]byte("holdfast recovery\x00"), id[:]...) }

// check returns the data key with that secret if it is the one that w names (K2), and otherwise nil.
func (w Wrapping) check(secret []byte) *DataKey {
	if len(secret) != keyBytes {
		return nil
	}
	if key := dataKeyOf(secret); key.id == w.DataKey {
		return key
	}
	return nil
}

// ReadFile returns the keys of a key file, the newest first. There is at least one.
func ReadFile(path string) ([]FileKey, error) {
	text, err := readText(path)
	if err != nil {
		return nil, fmt.Errorf("read the key file: %w", err)
	}
	var keys []FileKey
	for i, line := range strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n") {
		for part := range strings.SplitSeq(line, "\r") {
			if part = strings.TrimSpace(part); part == "" || part[0] == '#' {
				continue
			}
			key, err := parseKey(part)
			if err != nil {
				return nil, fmt.Errorf("line %d of the key file %s %w", i+1, path, err)
			}
			if !slices.ContainsFunc(keys, func(k FileKey) bool { return k.id == key.id && k.opens() == key.opens() }) {
				keys = append(keys, key)
			}
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the key file %s has no key", path)
	}
	if len(keys) > MaxFileKeys {
		return nil, fmt.Errorf("the key file %s has %d keys, but may have at most %d", path, len(keys), MaxFileKeys)
	}
	return keys, nil
}

// readText returns the text of a key file as UTF-8, without byte-order marks.
func readText(path string) (string, error) {
	content, err := directory.ReadAtMost(vfs.Default, path, maxFileBytes+1)
	if err != nil {
		return "", err
	}
	if len(content) > maxFileBytes {
		return "", fmt.Errorf("%s is larger than 1 MiB", path)
	}
	content = charset.Decode(content)
	return string(bytes.ReplaceAll(content, []byte("\ufeff"), nil)), nil // joined files have a byte-order mark within
}

// parseKey reads one line. Its errors continue the sentence "line 1 of the file", and never quote the line (K4).
func parseKey(line string) (FileKey, error) {
	name, text, _ := strings.Cut(line, ":")
	label := name + ":"
	if label != masterLabel && label != privateLabel && label != publicLabel {
		return FileKey{}, errors.New(`is not an encryption key; "holdfast key new FILE" makes one`)
	}
	damaged := errors.New("is cut off or mistyped: its checksum is wrong")
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < keyBytes+crc32.Size {
		return FileKey{}, damaged
	}
	key, sum := b[:len(b)-crc32.Size], b[len(b)-crc32.Size:]
	if crc32.ChecksumIEEE(key) != binary.BigEndian.Uint32(sum) {
		return FileKey{}, damaged
	}
	switch label {
	case privateLabel:
		if private, err := recoveryKEM.NewPrivateKey(key); err == nil {
			return recoveryKeyOf(private.PublicKey(), private), nil
		}
	case publicLabel:
		if public, err := recoveryKEM.NewPublicKey(key); err == nil {
			return recoveryKeyOf(public, nil), nil
		}
	default:
		if len(key) == keyBytes {
			return masterKeyOf(key), nil
		}
	}
	return FileKey{}, errors.New("is not a key of the kind that its label names")
}
