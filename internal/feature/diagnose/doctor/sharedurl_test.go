package doctor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// subjectsOf returns the id and the member of each finding, without the ids in except.
func subjectsOf(s *Summary, except ...string) (all []string) {
	for _, f := range s.Findings {
		if !slices.Contains(except, f.ID) {
			all = append(all, f.ID+" "+f.MemberName+" "+f.Member)
		}
	}
	slices.Sort(all)
	return all
}

// Whatever URLs the members advertise, each finding is about the same member (Y7). The client has one endpoint that
// no member advertises, so it learns the same in each case.
func TestURLsChangeNoSubject(t *testing.T) {
	t.Parallel()
	const deadGateway = "http://gateway.example:2379"
	for seed := range uint64(200) {
		w, r := randomWorld(seed), rand.New(rand.NewPCG(seed, 2))
		w.given, w.model[0].reachable, w.of[w.reporter.id].refuses = w.given[:1], true, false
		advertise := func(shared string) []*Summary {
			for _, m := range w.model {
				if t := w.of[m.id]; t.url != "" && shared != "" && r.IntN(4) > 0 {
					t.url = shared
				} else if t.url != "" {
					t.url = fmt.Sprintf("http://dead%d.example:2379", r.Uint64())
				}
			}
			return w.summaries()
		}
		own := advertise("")
		for _, shared := range []string{"", deadGateway, w.given[0]} {
			for view, got := range advertise(shared) {
				var except []string
				if console := view == 2; shared == w.given[0] && !console { // a connection that works is news
					except = []string{"advertised-unreachable", "member-silent", "observer-silent", "check-failed"}
				}
				if !slices.Equal(subjectsOf(got, except...), subjectsOf(own[view], except...)) ||
					except == nil && got.Verdict.Health != own[view].Verdict.Health {
					t.Fatalf("seed %d, view %d: own URLs give\n%+v\nand %q gives\n%+v",
						seed, view, own[view].Findings, shared, got.Findings)
				}
				checkNamesInSentences(t, got)
			}
		}
	}
}

// checkNamesInSentences checks that a finding about a silent member names it, and gives no other member's reason.
func checkNamesInSentences(t *testing.T, s *Summary) {
	t.Helper()
	for _, f := range s.Findings {
		if f.ID != "member-silent" || f.Member == "" {
			continue
		}
		named := strings.HasSuffix(f.Sentence, " "+f.MemberName+".") ||
			strings.HasPrefix(f.Sentence, "The member "+f.MemberName+" ")
		hasReason := strings.Contains(f.Sentence, "The reason: ")
		if !named || hasReason && !strings.Contains(f.Sentence, "The reason: "+f.MemberName+" ") {
			t.Fatalf("%+v", f)
		}
	}
}

// A starting member does not explain why the gateway is dead, and a repair does not go to whoever answers there.
func TestMembersBehindGateway(t *testing.T) {
	t.Parallel()
	const gateway = "http://gateway.example:2379"
	c := model{{id: 1, running: true, reachable: true}, {id: 2, running: true}, {id: 3}}
	w := &world{model: c, given: []string{c[0].url(), gateway}, of: map[uint64]*traits{1: {url: gateway},
		2: {url: gateway, metrics: "holdfast_quarantined 1\n"}, 3: {url: gateway, starting: true}}}
	s := w.examine(true)
	expect(t, s.Findings, "member-silent", "The member at "+gateway+" does not answer: refused.")
	expect(t, s.Findings, "member-silent",
		"The member at "+gateway+" does not answer: this member is still starting. The member is m3.")
	if want := "holdfast member repair m2 --endpoints=" + c[0].url(); s.Verdict.Steps[0].Command != want {
		t.Errorf("the next command is %q", s.Verdict.Steps[0].Command)
	}
}
