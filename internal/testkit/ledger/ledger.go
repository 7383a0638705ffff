// Package ledger records which writes a cluster has acknowledged, and finds those that it has lost. It suits any
// client that either learns the outcome of each write, or never writes a key twice. servertest.Ledger brings its own
// clients, and also judges writes without an answer.
package ledger

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"slices"
)

// Keys has the last version of each key.
type Keys map[string]Version

// A Version describes a value without keeping it, because some tests measure the memory of their own process.
type Version struct {
	Revision int64
	Size     int
	Checksum uint32
}

// Put records a write, or a key that a read has returned.
func (k Keys) Put(key string, value []byte, revision int64) {
	k[key] = Version{revision, len(value), crc32.ChecksumIEEE(value)}
}

// CheckKept returns an error unless stored has each key in its acknowledged version. It may have other keys too.
func (k Keys) CheckKept(stored Keys) error {
	var lost []string
	for key, want := range k {
		if got, exists := stored[key]; !exists || got != want {
			lost = append(lost, key)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	first := slices.Min(lost)
	return fmt.Errorf("%d of %d acknowledged writes are lost: %s is %+v, but %+v was acknowledged",
		len(lost), len(k), first, stored[first], k[first])
}

// CheckEqual is like CheckKept, but allows no other keys.
func (k Keys) CheckEqual(stored Keys) error {
	for key, got := range stored {
		if _, exists := k[key]; !exists {
			return fmt.Errorf("%s is %+v, but should not exist", key, got)
		}
	}
	return k.CheckKept(stored)
}

// Digest stands for the keys in a later comparison. It does not depend on the order of writes, because fmt sorts maps.
func (k Keys) Digest() [sha256.Size]byte { return sha256.Sum256(fmt.Append(nil, k)) }
