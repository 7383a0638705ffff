package admin

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"holdfast/internal/feature/audit/history"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
)

// checkMembersHistory reads the archive by the rules of a member of the last cluster. It gets only that cluster's past,
// and never what a restore has discarded or a drill has written (history.Y4). It returns the refusals, by the
// index of their fact.
func (s *site) checkMembersHistory() map[int]error {
	refusals := map[int]error{}
	var ring *crypt.Keyring
	if s.live.keyFile != "" {
		ring = crypttest.Keyring(s.t, s.live.keyFile)
	}
	all, err := archive.Timelines(s.t.Context(), s.link, archive.NewKeys(ring))
	check(s.t, err)
	own := slices.IndexFunc(all, func(tl archive.Timeline) bool { return tl.Folder == s.facts[len(s.facts)-1].folder })
	reader := history.Reader{Archive: history.NewArchive(timelineSource{all[own]}, history.OwnOrigin)}
	everything := []byte{0}
	for i, f := range s.facts {
		got := ""
		r := &holdfastpb.KeysRequest{Key: everything, RangeEnd: everything, Time: f.at.UnixNano()}
		err := reader.Keys(s.t.Context(), r, func(part *holdfastpb.KeysResponse) error {
			for _, kv := range part.Kvs {
				got += fmt.Sprintf("%s\n%s\n", kv.Key, kv.Value)
			}
			return nil
		})
		inPast := len(f.changes) <= len(s.live.changes) && slices.Equal(f.changes, s.live.changes[:len(f.changes)])
		switch {
		case err == nil && (!inPast || got != f.holdings().keys):
			s.t.Errorf("a member reads %q for revision %d; it is in its past: %v", got, f.revision, inPast)
		case err != nil && f.during == "" && !strings.Contains(err.Error(), "--from"):
			s.t.Errorf("a member refuses revision %d without advice: %v", f.revision, err)
		case err != nil && f.during == "":
			refusals[i] = err
		}
	}
	var last *holdfastpb.VersionsResponse
	var got []string
	r := &holdfastpb.VersionsRequest{Key: everything, RangeEnd: everything, Values: true, Limit: 3}
	for last == nil || last.More {
		check(s.t, reader.Versions(s.t.Context(), r, func(part *holdfastpb.VersionsResponse) error {
			for _, v := range part.Versions {
				got = slices.Insert(got, 0, fmt.Sprintf("%d %s=%s", v.Revision, v.Key, v.Value))
				r.Revision, r.After = v.Revision, v.Key
			}
			last = part
			return nil
		}))
	}
	want := slices.Clone(s.live.changes)
	if strings.Contains(last.Missing, "--from") {
		want = slices.DeleteFunc(want, func(change string) bool {
			var revision int64
			_, err := fmt.Sscan(change, &revision)
			return err == nil && revision < last.First && !slices.Contains(got, change)
		})
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("a member's history is\n%q, want\n%q\n%s", got, want, last.Missing)
	}
	return refusals
}

// followAdvice asks for the state of a fact as a member's refusal advises. It gets that state, or a list of timelines
// with the right one.
func (s *site) followAdvice(f fact, refusal error) {
	from := strings.Replace(regexp.MustCompile(`--from=\S+`).FindString(refusal.Error()), "ARCHIVE", "place", 1)
	keys, notes, err := s.execute("get", from, "", "--prefix", "--at="+f.at.Format(time.RFC3339Nano))
	listed := err != nil && strings.Contains(err.Error(), "\n  place/"+f.folder)
	if !listed && (err != nil || keys != f.holdings().keys) {
		s.t.Errorf("%v\ngives %q, want %q: %v, %s", refusal, keys, f.holdings().keys, err, notes)
	}
}
