package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
)

// ComparerName is stored by Pebble in the directory and checked when the store is opened. It is
// frozen, like the order below.
const ComparerName = "holdfast.v1"

// Comparer orders the keys of every store.
//
// The last byte n of a key is the length of its suffix, including that byte; 0 means that the key
// has no suffix. The part before the suffix is the prefix. Keys are ordered by prefix, then by
// suffix, both bytewise, so that a bare prefix comes before everything that begins with it.
//
// Some keys are never stored: those whose last byte names a suffix longer than the key, and those
// whose prefix does not end in 0 (see ValidateKey). Every function here accepts them all the same,
// because bounds of an iterator and bytes of a damaged table can be anything.
var Comparer = &pebble.Comparer{
	Name:                 ComparerName,
	Split:                Split,
	Compare:              Compare,
	Equal:                bytes.Equal,
	ComparePointSuffixes: bytes.Compare,
	CompareRangeSuffixes: bytes.Compare,
	AbbreviatedKey:       abbreviatedKey,
	Separator:            separator,
	Successor:            successor,
	ImmediateSuccessor:   immediateSuccessor,
	ValidateKey:          ValidateKey,
	FormatKey:            func(key []byte) fmt.Formatter { return keyFormatter(key) },
}

var (
	errKeyEmpty  = errors.New("a key of the store is never empty")
	errKeySuffix = errors.New("the last byte of the key claims a longer suffix than the key has")
	errKeyPrefix = errors.New("the prefix of the key does not end in a zero byte")
)

// Split returns the length of the prefix of key.
func Split(key []byte) int {
	n := len(key)
	if n == 0 {
		return 0
	}
	if suffix := int(key[n-1]); suffix <= n {
		return n - suffix
	}
	return n
}

// Compare returns -1, 0 or 1 as a comes before b, equals it or comes after it in the store.
func Compare(a, b []byte) int {
	i, j := Split(a), Split(b)
	if c := bytes.Compare(a[:i], b[:j]); c != 0 {
		return c
	}
	return bytes.Compare(a[i:], b[j:])
}

// ValidateKey returns an error unless key may be stored. Its last byte is the length of its version suffix, 0 for none,
// and the prefix before that suffix must end in 0. A suffix alone is valid too, because Pebble compares suffixes on
// their own.
func ValidateKey(key []byte) error {
	n := len(key)
	if n == 0 {
		return errKeyEmpty
	}
	suffix := int(key[n-1])
	if suffix > n {
		return errKeySuffix
	}
	if suffix < n && key[n-suffix-1] != 0 {
		return errKeyPrefix
	}
	return nil
}

// abbreviatedKey returns the first eight bytes of the prefix as a number that has the same order as the prefix.
func abbreviatedKey(key []byte) uint64 {
	prefix := key[:Split(key)]
	if len(prefix) >= 8 {
		return binary.BigEndian.Uint64(prefix)
	}
	var v uint64
	for _, b := range prefix {
		v = v<<8 | uint64(b)
	}
	return v << (8 * (8 - len(prefix)))
}

// separator appends a short key k with a <= k < b, for the index of a table: a itself, or a key without version suffix
// that lies between the prefixes of a and b. Such a key ends in a zero byte. It is not always the shortest possible.
func separator(dst, a, b []byte) []byte {
	ap, bp := a[:Split(a)], b[:Split(b)]
	i := codec.SharedPrefixLen(ap, bp)
	if i == len(ap) || i == len(bp) || ap[i] > bp[i] {
		return append(dst, a...)
	}
	n := len(dst)
	// Incrementing the first byte that differs gives a key above a. It is below b unless the byte now equals that of b.
	if i+2 < len(a) { // only then is it shorter than a
		dst = append(append(dst, ap[:i]...), ap[i]+1, 0)
		if bytes.Compare(dst[n:], bp) < 0 {
			return dst
		}
		dst = dst[:n]
	}
	// Incrementing a later byte gives a key below b in any case, because the byte at i is unchanged.
	return incrementPrefix(dst, a, ap, i+1)
}

// successor appends a short key k >= a, for the end of a table's index. It is not always the shortest possible key.
func successor(dst, a []byte) []byte {
	if len(a) == 0 {
		return append(dst, 0)
	}
	return incrementPrefix(dst, a, a[:Split(a)], 0)
}

// incrementPrefix appends the shortest bare prefix that results from incrementing a byte of prefix at or
// after from, or a itself if that would not be shorter.
func incrementPrefix(dst, a, prefix []byte, from int) []byte {
	for i := from; i+2 < len(a) && i < len(prefix); i++ {
		if prefix[i] != 0xff {
			return append(append(dst, prefix[:i]...), prefix[i]+1, 0)
		}
	}
	return append(dst, a...)
}

// immediateSuccessor appends the smallest bare prefix above the bare prefix a. Nothing sorts
// between a, which ends in 0, and a followed by another 0.
func immediateSuccessor(dst, a []byte) []byte {
	return append(append(dst, a...), 0)
}

// keyFormatter prints a key for logs and dumps: the prefix quoted without its final zero, the suffix in hex.
type keyFormatter []byte

// Format implements fmt.Formatter.
func (f keyFormatter) Format(s fmt.State, _ rune) {
	k := []byte(f) // formatting a slice of type keyFormatter would recurse forever
	i := Split(k)
	if i > 0 && k[i-1] == 0 {
		fmt.Fprintf(s, "%q", k[:i-1])
	} else {
		fmt.Fprintf(s, "%q (no end)", k[:i])
	}
	if i < len(k) {
		fmt.Fprintf(s, "/%x", k[i:])
	}
}
