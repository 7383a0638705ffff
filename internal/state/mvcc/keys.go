package mvcc

import (
	"bytes"
	"encoding/binary"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// A 'v' key names a version: 'v' | key | 00 | ^revision (8) | 09. The inverted revision sorts the newest version first.
// An 'h' key names a change in the history: 'h' | revision (8) | sub (4) | 00. sub numbers the changes of a revision.

const (
	suffixLen  = 9             // ^revision, and a byte with the length of the suffix
	historyLen = 1 + 8 + 4 + 1 // an 'h' key
	lastSub    = ^uint32(0)    // reserved; no change has this number
	latest     = ident.Revision(1<<63 - 1)
)

// appendPrefix appends the part of a 'v' key that all versions of key share. It sorts before all of
// them, so it can be used as a bound.
func appendPrefix(dst, key []byte) []byte {
	dst = append(dst, store.FamilyVersion)
	dst = append(dst, key...)
	return append(dst, 0)
}

// appendSuffix completes a prefix to the 'v' key of revision rev.
func appendSuffix(dst []byte, rev ident.Revision) []byte {
	dst = binary.BigEndian.AppendUint64(dst, ^uint64(rev))
	return append(dst, suffixLen)
}

// appendVersionKey appends the 'v' key of a version.
func appendVersionKey(dst, key []byte, rev ident.Revision) []byte {
	return appendSuffix(appendPrefix(dst, key), rev)
}

// splitVersionKey splits a 'v' key. prefix aliases k. ok is false if k is not a 'v' key.
func splitVersionKey(k []byte) (prefix []byte, rev ident.Revision, ok bool) {
	n := len(k) - suffixLen
	if n < 2 || k[0] != store.FamilyVersion || k[len(k)-1] != suffixLen || k[n-1] != 0 {
		return nil, 0, false
	}
	return k[:n], ident.Revision(^binary.BigEndian.Uint64(k[n:])), true
}

// UserKey returns the key within a 'v' prefix. The result aliases prefix.
func UserKey(prefix []byte) []byte { return prefix[1 : len(prefix)-1] }

// appendHistoryKey appends the 'h' key of a change.
func appendHistoryKey(dst []byte, rev ident.Revision, sub uint32) []byte {
	dst = append(dst, store.FamilyHistory)
	dst = binary.BigEndian.AppendUint64(dst, uint64(rev))
	dst = binary.BigEndian.AppendUint32(dst, sub)
	return append(dst, 0)
}

// splitHistoryKey splits an 'h' key. ok is false if k is not an 'h' key.
func splitHistoryKey(k []byte) (rev ident.Revision, sub uint32, ok bool) {
	if len(k) != historyLen || k[0] != store.FamilyHistory || k[historyLen-1] != 0 {
		return 0, 0, false
	}
	return ident.Revision(binary.BigEndian.Uint64(k[1:])), binary.BigEndian.Uint32(k[9:]), true
}

// bounds returns the Pebble bounds that enclose all versions of the keys in iv, in new slices.
func bounds(iv command.Interval) (lower, upper []byte) {
	lower = appendPrefix(make([]byte, 0, len(iv.Start)+2), iv.Start)
	switch {
	case iv.Empty():
		upper = bytes.Clone(lower)
	case iv.Shape == command.Point:
		// No key sorts between the last version of a key and the first version of that key with a zero byte appended.
		upper = append(appendPrefix(make([]byte, 0, len(iv.Start)+3), iv.Start), 0)
	case iv.Shape == command.Span:
		upper = appendPrefix(make([]byte, 0, len(iv.End)+2), iv.End)
	default:
		upper = []byte{store.FamilyVersion + 1, 0}
	}
	return lower, upper
}
