package auditlog

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lib/lazy"
)

// SetBounds records the lowest and the highest key of a change that has more than MaxKeys keys.
func (l *Line) SetBounds(first, last []byte) {
	bounds := fmt.Sprintf("first_key:%q last_key:%q", first[:min(len(first), MaxKeyBytes)], last[:min(len(last), MaxKeyBytes)])
	l.Request = strings.TrimSpace(l.Request + " " + bounds)
}

// keysInRequest matches a key in Line.Request, and the end of its range if it has one. Three dots follow a shortened key.
var keysInRequest = lazy.Regexp(`\b(?:key|first_key):("(?:[^"\\]|\\.)*")(\.\.\.)?(?: (range_end|last_key):("(?:[^"\\]|\\.)*")(\.\.\.)?)?`)

// MayAffect reports whether the line may concern a key with this prefix: it names such a key, or a range that can hold
// one. Long keys and long lists of keys are shortened in a line, so in doubt the answer is true.
func (l *Line) MayAffect(prefix string) bool {
	prefix = prefix[:min(len(prefix), MaxKeyBytes)]
	if slices.ContainsFunc(l.Keys, func(key string) bool { return strings.HasPrefix(key, prefix) }) ||
		slices.ContainsFunc(l.BinaryKeys, func(key []byte) bool { return bytes.HasPrefix(key, []byte(prefix)) }) ||
		strings.Contains(l.Request, ":"+strings.TrimSuffix(strconv.Quote(prefix), `"`)) {
		return true
	}
	reaches := func(first string) bool { return first <= prefix || strings.HasPrefix(first, prefix) }
	bounded := false
	for _, m := range keysInRequest().FindAllStringSubmatch(l.Request, -1) {
		// m[1] and m[4] are the quoted bounds, m[2] and m[5] the dots after a shortened one, m[3] the name of the upper one.
		first, _ := strconv.Unquote(m[1])
		last, _ := strconv.Unquote(m[4])
		bounded = bounded || m[3] == "last_key"
		switch {
		case strings.HasPrefix(first, prefix), m[2] != "" && strings.HasPrefix(prefix, first), m[5] != "" && strings.HasPrefix(prefix, last):
			return true
		case m[3] == "last_key" && reaches(first) && prefix <= last, m[3] == "range_end" && reaches(first) && (prefix < last || last == "\x00"):
			return true
		}
	}
	if l.KeyCount == 0 || bounded {
		return false
	}
	// Earlier releases recorded no bounds. A range is deleted in the order of its keys.
	return l.Method != "DeleteRange" || len(l.Keys) == 0 || reaches(l.Keys[0])
}
