package sim

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/testkit/sim/check"
)

var mistakeSeeds = flag.Uint64("mistake-seeds", 3, "TestMistakes: how many seeds to run")

// mistakeStory is a cluster of three with a list, whose operator makes one mistake after the other and undoes each. It checks:
//
//	K1  No member begins to serve as a second cluster while it reaches the first, or after it was refused for that.
//	K2  A healthy majority keeps serving.
//	K3  No directory with the latest data is refused for good: after each mistake all vote, and have all writes.
type mistakeStory struct {
	listedStory
	leftovers []*disk // of an earlier founding with the same list, by host
	writes    int
}

var mistakes = map[string]func(s *mistakeStory, h *host){
	"wipe":               func(_ *mistakeStory, h *host) { h.wipe(); h.start() },
	"restore":            func(s *mistakeStory, h *host) { s.startBeside(h, restoring) },
	"start alone":        func(s *mistakeStory, h *host) { s.startBeside(h, withoutSettings) },
	"force":              (*mistakeStory).force,
	"unmount":            (*mistakeStory).unmount,
	"unmount the others": (*mistakeStory).unmountOthers,
	"respell":            (*mistakeStory).respell,
	"second environment": (*mistakeStory).secondEnvironment,
}

// TestMistakes draws an operator's mistakes, with kills and power cuts between them, for members with the real survey.
func TestMistakes(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	for seed := *firstFlag; seed < *firstFlag+*mistakeSeeds; seed++ {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			for _, problem := range runMistakes(t, seed, false, nil) {
				t.Error(problem)
			}
		})
	}
}

// With the rules of 0.3.0, the checker finds the second cluster and the stopped majority. With today's it finds nothing.
func TestMistakesAreFoundInTheOldRules(t *testing.T) {
	for name, want := range map[string]string{"restore": "K1", "unmount": "K2"} {
		if found := strings.Join(runMistakes(t, 1, true, []string{name}), "\n"); !strings.Contains(found, want) {
			t.Errorf("%s: the checker does not find %s, but %q", name, want, found)
		}
		if found := runMistakes(t, 1, false, []string{name}); found != nil {
			t.Errorf("%s: %q", name, found)
		}
	}
}

// runMistakes runs a plan, or a random one, and returns the problems.
func runMistakes(t *testing.T, seed uint64, oldRules bool, plan []string) []string {
	cryptotest.SetGlobalRandom(t, seed)
	o := Options{Members: 4, Listed: true, Mistakes: true, OldRules: oldRules, Tune: func(c *config.Config) { c.PeersRemoveAfter = removeAfter }}
	if *logFlag {
		o.Logger = zap.Must(zap.NewDevelopment(zap.AddStacktrace(zap.FatalLevel)))
	}
	r := Run(t, seed, o, func(w *World) {
		s := &mistakeStory{listedStory: listedStory{story: story{World: w, t: t}, rng: w.rng("mistakes")}}
		if plan == nil {
			for name := range mistakes {
				plan = append(plan, name)
			}
			slices.Sort(plan)
			s.rng.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
			plan = plan[:5]
		}
		w.mergeTables()
		s.list(3)
		s.healed(time.Minute)
		s.Sleep(time.Second)
		for _, h := range s.listed {
			h.crash(false, "the volumes were not mounted")
			s.leftovers = append(s.leftovers, h.disk)
			h.wipe()
		}
		for i := 0; s.checkWhole() && i < len(plan); i++ {
			s.any().crash(s.rng.IntN(2) == 0, "a fault")
			if s.checkWhole() {
				w.record("mistake: %s", plan[i])
				mistakes[plan[i]](s, s.any())
			}
		}
	})
	t.Logf("plan %q, %v of the world's time, counts %v", plan, r.Took, r.Counts)
	return r.Problems
}

// checkWhole checks K3, and adds a write.
func (s *mistakeStory) checkWhole() bool {
	if len(s.problem) > 0 || !s.healed(2*time.Minute) {
		return false
	}
	s.Sleep(time.Second)
	s.checkMajority(s.any())
	for _, h := range s.listed {
		op := s.persist(h, check.Operation{Range: &check.Range{Key: "k", End: "l"}})
		if op == nil || len(op.Range.Result.KVs) != s.writes {
			s.wrong("K3: %s does not answer with the %d acknowledged writes: %v", h.name, s.writes, op)
		}
	}
	return len(s.problem) == 0
}

// checkMajority checks K2 by a write through a host.
func (s *mistakeStory) checkMajority(h *host) {
	if s.writes++; s.persist(h, put(fmt.Sprint("k", s.writes), "v")) == nil {
		s.wrong("K2: %s takes no write: %s", h.name, s.describeHosts())
	}
}

// persist repeats a request for as long as an election may take, and returns nil if it never succeeds.
func (s *mistakeStory) persist(h *host, op check.Operation) *check.Operation {
	for end := s.now() + 15*time.Second; s.now() < end; s.Sleep(200 * time.Millisecond) {
		if told := s.do(h, op); told != nil && told.Outcome == check.Done {
			return told
		}
	}
	return nil
}

func (s *mistakeStory) other(h *host) *host { return s.listed[(h.number+1+s.rng.IntN(2))%3] }

// restart ends a host's process, and starts it with a mistake, and with another disk unless that is nil. It returns the former disk.
func (s *mistakeStory) restart(h *host, m mistake, d *disk) (former *disk) {
	h.crash(false, "the operator restarts it")
	if former = h.disk; d != nil {
		h.disk = d.handOver()
		h.disk.host = h
	}
	h.listing.Lock()
	h.listing.mistake = m
	h.listing.Unlock()
	h.start()
	return former
}

// checkRefused checks K1 for a host that has just been started: it ends without serving, also when nobody answers any more.
func (s *mistakeStory) checkRefused(h *host) {
	for range 2 {
		if s.Until(20*time.Second, func() bool { return h.life == nil || h.life.serves() }); h.life != nil {
			s.wrong("K1: %s runs as a second cluster: %s", h.name, s.describeHosts())
			return
		}
		s.checkMajority(s.other(h))
		s.cut(h, true, true)
		h.start()
	}
	s.restoreLinks()
}

// startBeside replaces a host's directory by a cluster of one, and starts it as always. Then the operator follows the advice.
func (s *mistakeStory) startBeside(h *host, made mistake) {
	s.restart(h, made, newDisk(h))
	s.must("the directory is made", 20*time.Second, func() bool { return h.life == nil || h.life.serves() })
	s.upTo(time.Second)
	s.restart(h, wrongDirectory, nil)
	s.checkRefused(h)
	s.restart(h, noMistake, newDisk(h))
}

func (s *mistakeStory) force(h *host) {
	s.restart(h, withForce, nil)
	s.checkRefused(h)
	s.restart(h, noMistake, nil)
}

// unmount starts a host with the leftover below its volume, and then mounts the volume again.
func (s *mistakeStory) unmount(h *host) {
	volume := s.restart(h, wrongDirectory, s.leftovers[h.number])
	s.Sleep(7 * time.Second)
	s.checkMajority(s.other(h))
	s.restart(h, noMistake, volume)
}

// unmountOthers starts the one real directory beside the majority of the earlier founding.
func (s *mistakeStory) unmountOthers(h *host) {
	volumes := map[*host]*disk{}
	for _, o := range s.listed {
		if o != h {
			volumes[o] = s.restart(o, wrongDirectory, s.leftovers[o.number])
		}
	}
	s.restart(h, noMistake, nil)
	s.Sleep(7 * time.Second)
	for _, o := range s.listed {
		o.crash(false, "the operator stops all")
	}
	for _, o := range s.listed {
		s.restart(o, noMistake, volumes[o])
	}
}

// respell gives all hosts other URLs for the same machines, and empties one of them.
func (s *mistakeStory) respell(h *host) {
	for _, o := range s.listed {
		o.crash(false, "the list is respelled")
	}
	s.domain += ".example"
	s.list(3)
	if s.checkWhole() {
		h.wipe()
		h.start()
	}
}

// secondEnvironment runs a member of the earlier founding on a machine from which it reaches this cluster.
func (s *mistakeStory) secondEnvironment(h *host) {
	staging := s.hosts[3]
	s.restart(staging, otherMachine, s.leftovers[h.number])
	s.Sleep(7 * time.Second)
	s.checkMajority(s.any())
	staging.crash(false, "the operator stops it")
	staging.id = 0
}
