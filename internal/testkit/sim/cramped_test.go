package sim

import (
	"fmt"
	"testing"
	"time"

	"holdfast/internal/testkit/servertest"
)

// TestNoRoomForASecondStoreIntegration lets members miss too much for the log on disks that hold only one store. They
// return during random faults. All must catch up, and an up-to-date majority must keep its stores (integrity.G5).
func TestNoRoomForASecondStoreIntegration(t *testing.T) {
	run := func(name string, seed, shape uint64) {
		t.Run(name, func(t *testing.T) {
			options := Options{Sizes: shortLog, StoreRoom: 700 << 10, TurnAway: shape%4 < 2}
			corner{members: 3 + 2*int(shape%2), options: options, tell: returnToCrampedDisks}.run(t, seed)
		})
	}
	first := scriptSeed(t)
	for i := range servertest.FromEnv(t, "HOLDFAST_RETURNS", 2) {
		run(fmt.Sprint(first+i), first+i, i)
	}
	run("an election interrupts the transfer", 80, 3)
}

func returnToCrampedDisks(s *story) {
	dice := s.rng("absences")
	for i := range 8 {
		value := make([]byte, 25<<10)
		for at := range value {
			value[at] = byte(dice.Uint32())
		}
		s.written(s.led(), fmt.Sprint("ballast/", i), fmt.Sprintf("%x", value))
	}
	followers := s.others(s.led())
	absent, third := followers[:len(s.hosts)/2], followers[len(followers)-1]
	s.Sleep(2 * time.Second)
	for _, h := range absent {
		h.crash(dice.IntN(2) == 0, "it is away for long")
	}
	s.fill(s.led(), 60)
	s.Sleep(3 * time.Second)

	// At first the others are no majority, so nothing may be given up.
	third.crash(false, "the majority ends")
	for _, h := range absent {
		h.startIfDown()
	}
	s.Sleep(8 * time.Second)
	if absent[0].keyless {
		s.wrong("%s has given up its store while %s was down", absent[0].name, third.name)
	}
	third.startIfDown()
	s.must("a member gives up its store", 30*time.Second, func() bool { return absent[0].keyless })

	p := &plan{w: s.World, rng: s.rng("plan"), span: 4 * time.Second}
	for range 3 + p.rng.IntN(6) {
		p.draw()
	}
	s.plan = p
	s.load.start(2, 1, 1)
	p.run()
	s.Sleep(p.span)
	s.heal(p)
}
