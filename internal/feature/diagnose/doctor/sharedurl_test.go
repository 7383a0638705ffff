package doctor

import (
	"math/rand/v2"
	"slices"
	"testing"
)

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
		for _, report := range o.Members {
			report.Member.IsObserver = report.Member.IsLearner && r.IntN(2) == 0
			report.Connected = report.Error != "" && r.IntN(3) == 0 // it is starting
		}
		own := Summarize(o, nil)
		for _, report := range o.Members {
			if r.IntN(4) > 0 {
				report.Member.ClientUrls = []string{"http://gateway.example:2379"}
			}
		}
		shared := Summarize(o, nil)
		if shared.Verdict.Health != own.Verdict.Health || ExitCode(shared.Findings) != ExitCode(own.Findings) ||
			!slices.Equal(adviceForSilent(shared), adviceForSilent(own)) {
			t.Fatalf("seed %d: own URLs give\n%v\nand a shared one gives\n%v", seed, own.Findings, shared.Findings)
		}
	}
}
