package doctor

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"holdfast/internal/holdfastpb"
)

// examineFromOutside collects the facts of a client that gets one overview, and reaches no advertised URL.
func examineFromOutside(o *holdfastpb.OverviewResponse, quick bool) *Summary {
	f := &facts{limits: DefaultLimits()}
	f.adopt([]*holdfastpb.OverviewResponse{o})
	for _, probe := range f.addAdvertised(quick) {
		probe.err = errors.New("unreachable")
	}
	f.addUnreported()
	return summarize(f)
}

// Members that advertise one URL get the same verdict, and the same advice for silent members, as those with their own.
func TestSharedURLChangesNoVerdict(t *testing.T) {
	adviceForSilent := func(s *Summary) (advice []string) {
		for _, f := range s.Findings {
			if f.ID == "member-silent" || f.ID == "observer-silent" {
				advice = append(advice, f.Advice)
			}
		}
		slices.Sort(advice)
		return slices.Compact(advice)
	}
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := randomModel(r)
		r.Shuffle(len(c), func(i, j int) { c[i], c[j] = c[j], c[i] })
		asked := r.IntN(len(c))
		c[asked].running = true
		o := c.overview(c[asked])
		// Only a probe of its own URL shows that a starting member is silent, so such members are tried without probes.
		probes, quick := r.IntN(2) == 0, r.IntN(2) == 0
		examine := func() *Summary {
			if probes {
				return examineFromOutside(o, quick)
			}
			return Summarize(o, nil)
		}
		for _, report := range o.Members {
			report.Member.IsObserver = report.Member.IsLearner && r.IntN(2) == 0
			report.Connected = !probes && report.Error != "" && r.IntN(3) == 0 // it is starting
		}
		own := examine()
		for _, report := range o.Members {
			if r.IntN(4) > 0 {
				report.Member.ClientUrls = []string{"http://gateway.example:2379"}
			}
		}
		shared := examine()
		if shared.Verdict.Health != own.Verdict.Health || ExitCode(shared.Findings) != ExitCode(own.Findings) ||
			!slices.Equal(adviceForSilent(shared), adviceForSilent(own)) {
			t.Fatalf("seed %d: own URLs give\n%v\nand a shared one gives\n%v", seed, own.Findings, shared.Findings)
		}
	}
}
