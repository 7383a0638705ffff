package keyspace

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/cli/cmdline"
)

// revisionSet is a set of revisions, as ordered ranges that do not overlap. Its text is like 5-7,9.
type revisionSet []revisionRange

type revisionRange struct{ first, last int64 }

// parseRevisions reads the values of a flag that may be given several times.
func parseRevisions(flag string, values []string) (s revisionSet, err error) {
	for text := range strings.SplitSeq(strings.Join(values, ","), ",") {
		first, last, _ := strings.Cut(text, "-")
		var r revisionRange
		var failures [2]error
		r.first, failures[0] = strconv.ParseInt(first, 10, 64)
		r.last, failures[1] = strconv.ParseInt(cmp.Or(last, first), 10, 64)
		if errors.Join(failures[:]...) != nil || r.first < 1 || r.last < r.first || len(s) > 0 && r.first <= s[len(s)-1].last {
			return nil, cmdline.BadArguments("--%s has %q, but must be revisions in ascending order, as in 100-200,205", flag, text)
		}
		s = append(s, r)
	}
	return s, nil
}

// add adds a revision above all others.
func (s *revisionSet) add(revision int64) {
	if n := len(*s); n > 0 && (*s)[n-1].last == revision-1 {
		(*s)[n-1].last = revision
		return
	}
	*s = append(*s, revisionRange{revision, revision})
}

func (s revisionSet) has(revision int64) bool {
	i, _ := slices.BinarySearchFunc(s, revision, func(r revisionRange, revision int64) int { return cmp.Compare(r.last, revision) })
	return i < len(s) && s[i].first <= revision
}

// flags returns the set as command-line arguments such as flag=5-7,9. Linux
// allows 128 KiB for one argument, so a large set takes several.
func (s revisionSet) flags(flag string) (words []string) {
	for some := range slices.Chunk(s, 2000) {
		var texts []string
		for _, r := range some {
			text := fmt.Sprint(r.first)
			if r.last > r.first {
				text += fmt.Sprint("-", r.last)
			}
			texts = append(texts, text)
		}
		words = append(words, flag+"="+strings.Join(texts, ","))
	}
	return words
}
