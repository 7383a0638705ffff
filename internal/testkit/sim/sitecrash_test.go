package sim

import (
	"errors"
	"flag"
	"slices"
	"testing"
	"time"
)

var crashStride = flag.Int64("crash-stride", 12, "TestRecoveryCrashes: crash at one of this many operations")

// TestRecoveryCrashes kills a process, and cuts the power, before the operations of its disk. It checks S1 to S5.
func TestRecoveryCrashes(t *testing.T) {
	tellSites(t, "while the command plans", crashWhilePlanning)
	tellSites(t, "while the start completes the plan", crashWhileCompleting)
	tellSites(t, "while an old member rejoins", crashWhileRejoining)
}

// loseAll stops all members, and returns the recovery that a survivor is to make alone.
func (s *siteStory) loseAll() recovery {
	s.work()
	s.quiet = true
	s.halt(true, s.main...)
	r := s.stopSurvivor(s.pick(s.second))
	s.halt(false, s.second...)
	s.restoreLinks()
	return r
}

// atEachOperation calls try with traps for later and later operations, until one is not reached. Each call begins with
// the disks and the ledger as they are now. No member may run.
func (s *siteStory) atEachOperation(try func(*trap)) {
	var disks []*disk
	for _, h := range s.listed {
		disks = append(disks, h.disk)
	}
	writes, recoveries := slices.Clip(s.writes), slices.Clip(s.recoveries)
	for _, powerCut := range []bool{false, true} {
		for at, reached := 1+s.rng.Int64N(*crashStride), true; reached; at += *crashStride {
			for i, h := range s.listed {
				h.disk = disks[i].handOver()
			}
			s.writes, s.recoveries = writes, recoveries
			clear(s.knows)
			s.record("a trap at operation %d, power cut %v", at, powerCut)
			t := &trap{at: at, powerCut: powerCut}
			try(t)
			reached = t.left.Load() != nil
			s.halt(false, s.listed...)
		}
	}
}

// checkAlone checks the ledger at a survivor that has no other member, and again after a power cut.
func (s *siteStory) checkAlone(h *host) {
	for range 2 {
		s.mustWrite(h, 15*time.Second)
		s.checkLedger(h)
		h.crash(true, "after the recovery")
	}
}

// After the crash, there is either a whole plan or none. Without one, the operator repeats the command.
func crashWhilePlanning(s *siteStory) {
	stopped := s.loseAll()
	s.atEachOperation(func(t *trap) {
		r, h := stopped, stopped.at
		h.trap = t
		err := s.command(&r)
		t.off.Store(true)
		if err != nil && !errors.Is(err, errKilled) {
			s.fatal("holdfast recover: %v", err)
		}
		s.boot(h)
		s.waitFor("the survivor runs", time.Minute, func() bool { return h.life.listens() })
		if lineageOf(h.life).Last() == 0 {
			if err == nil {
				s.fatal("S1: the start has not completed the plan")
			}
			s.halt(false, h)
			if err := s.command(&r); err != nil {
				s.fatal("holdfast recover, after it was killed: %v", err)
			}
			s.boot(h)
		}
		s.recoveries = append(s.recoveries, r)
		s.checkAlone(h)
	})
}

func crashWhileCompleting(s *siteStory) {
	r := s.loseAll()
	if err := s.command(&r); err != nil {
		s.fatal("holdfast recover: %v", err)
	}
	s.recoveries = append(s.recoveries, r)
	s.atEachOperation(func(t *trap) {
		r.at.trap = t
		s.boot(r.at)
		s.mustWrite(r.at, 30*time.Second)
		t.off.Store(true)
		s.checkAlone(r.at)
	})
}

// In some seeds the old member runs when it learns of the recovery, and in the others it starts.
func crashWhileRejoining(s *siteStory) {
	r := s.loseAll()
	if err := s.command(&r); err != nil {
		s.fatal("holdfast recover: %v", err)
	}
	s.recoveries = append(s.recoveries, r)
	s.boot(r.at)
	s.mustWrite(r.at, 15*time.Second)
	s.halt(false, r.at)
	old, runs := s.pick(s.main), s.toss()
	s.atEachOperation(func(t *trap) {
		if old.trap = t; runs {
			s.boot(old)
			s.waitFor("the old member runs", time.Minute, func() bool { return old.life.listens() })
		}
		s.boot(r.at)
		s.waitFor("the survivor serves", 15*time.Second, func() bool { return r.at.life.serves() })
		s.boot(old)
		s.awaitRoles(r.voters, []*host{old})
		t.off.Store(true)
		s.mustWrite(old, 20*time.Second)
		s.checkLedger(r.at, old)
		s.checkOldFiles(old)
	})
}
