// Package crypt has the keys for encryption at rest.
//
// Data is encrypted with a random data key. The data key is stored beside the data, wrapped (encrypted) once by each
// master key and each recovery key. Any one wrapping opens it. Master keys come from files or from a Kubernetes KMS v2
// plugin. A recovery key is a public key whose private half is kept elsewhere.
//
// Invariants:
//
//	K1  A key that is missing, wrong or out of reach is reported as that, never as damage.
//	K2  Unwrap returns only the data key that the wrappings name.
//	K3  Wrap and Rewrap return a new wrapping by a master key only after they have unwrapped it again.
//	K4  No error and no formatted value shows a key.
//
// Use:
//
//	ring, err := crypt.Open(keys, recoveryKeys)
//	key := crypt.NewDataKey()
//	wrappings, err := ring.Wrap(ctx, key) // store crypt.Encode(wrappings) before anything that key encrypts
//	key, err = ring.Unwrap(ctx, wrappings)
package crypt

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// keyBytes is the size of data keys, derived keys and the master keys in files.
const keyBytes = 32

// Overhead is how many bytes the ciphers of DataKey.AEAD add to a message: the nonce and the tag.
const Overhead = 12 + 16

// KeyID identifies a data key. It is derived from the key and does not reveal it.
type KeyID [8]byte

func (id KeyID) String() string { return hex.EncodeToString(id[:]) }

// MarshalText returns the id as 16 hexadecimal digits.
func (id KeyID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (id *KeyID) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) != len(id) {
		return fmt.Errorf("%.40q is not the id of a data key", text)
	}
	copy(id[:], b)
	return nil
}

// DataKey is the key of one data directory, one backup file, or the files of a timeline of an archive.
type DataKey struct {
	id     KeyID
	secret *[keyBytes]byte // a pointer, so that printing a struct with a DataKey shows only an address
}

// NewDataKey returns a random key.
func NewDataKey() *DataKey { return dataKeyOf(randomKey()) }

func dataKeyOf(secret []byte) *DataKey {
	k := &DataKey{secret: (*[keyBytes]byte)(secret)}
	copy(k.id[:], k.Derive("id", nil))
	return k
}

// ID returns the id of the key.
func (k *DataKey) ID() KeyID { return k.id }

func (k *DataKey) String() string { return "data key " + k.id.String() }

// Derive returns a key of 32 bytes that depends on k, purpose and context. purpose is a constant without a zero byte,
// and belongs to the format of what is stored.
func (k *DataKey) Derive(purpose string, context []byte) []byte {
	return derive(k.secret[:], purpose, context)
}

// AEAD returns AES-256-GCM under the derived key. Seal chooses a random nonce and puts it before the text, so the nonce
// arguments must be nil. One derived key may seal at most 2^32 messages.
func (k *DataKey) AEAD(purpose string, context []byte) cipher.AEAD {
	return newAEAD(k.Derive(purpose, context))
}

func derive(secret []byte, purpose string, context []byte) []byte {
	return must(hkdf.Expand(sha256.New, secret, "holdfast "+purpose+"\x00"+string(context), keyBytes))
}

func newAEAD(key []byte) cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key))))
}

func randomKey() []byte {
	key := make([]byte, keyBytes)
	rand.Read(key) // never fails
	return key
}

// must is for constructors that fail only for a wrong size of key, which is a constant here.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
