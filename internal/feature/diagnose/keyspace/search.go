package keyspace

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"unicode/utf8"

	"holdfast/internal/state/mvcc"
)

// Search asks for keys under a prefix that contain a text.
type Search struct {
	Prefix    []byte
	Text      string
	ExactCase bool
	After     []byte // the search begins after this key
	Limit     int
}

// Found is what a search has found since its last report.
type Found struct {
	Keys []Name // whole keys
	More bool   // the search has reached its limit
	Progress
}

// Search calls report with the matching keys, several times a second and at the end.
func (s *Source) Search(ctx context.Context, q Search, report func(Found) error) error {
	var found Found
	left, contains := q.Limit, matcher(q.Text, q.ExactCase)
	from := q.Prefix
	if len(q.After) > 0 {
		from = append(bytes.Clone(q.After), 0)
	}
	size, last := 0, Progress{} // of the keys in found; the last reported progress
	var failed error
	flush := func(progress Progress) error {
		found.Progress = progress
		err := report(found)
		found.Keys, size, last = nil, 0, progress
		return err
	}
	progress, err := s.scan(ctx, q.Prefix, from, func(row mvcc.Row) bool {
		if !contains(row.Key()) {
			return true
		}
		if left == 0 {
			found.More = true
			return false
		}
		left--
		n := Name{Name: bytes.Clone(row.Key()), Exact: true}
		n.add(row)
		found.Keys = append(found.Keys, n)
		if size += len(n.Name); size >= pageBytes {
			failed = flush(last)
		}
		return failed == nil
	}, flush)
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	return flush(progress)
}

// matcher returns a function that reports whether a key contains text, ignoring case unless exact is set. For an ASCII text
// it lowers the keys in a reused buffer, so the function must not be called concurrently.
func matcher(text string, exact bool) func(key []byte) bool {
	wanted := []byte(text)
	if exact {
		return func(key []byte) bool { return bytes.Contains(key, wanted) }
	}
	wanted = bytes.ToLower(wanted)
	if slices.Max(append(wanted, 0)) >= utf8.RuneSelf {
		return func(key []byte) bool { return bytes.Contains(bytes.ToLower(key), wanted) }
	}
	var lower []byte
	return func(key []byte) bool {
		lower = append(lower[:0], key...)
		for i, c := range lower {
			if 'A' <= c && c <= 'Z' {
				lower[i] = c + 'a' - 'A'
			}
		}
		return bytes.Contains(lower, wanted)
	}
}
