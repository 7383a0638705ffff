package apisim

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// faults is what members and clients know of the faults.
type faults struct {
	applyAt [3]atomic.Int64 // the time until which each member applies nothing, in Unix nanoseconds
	phase   atomic.Int64    // odd during a fault that can keep a member's commands out of the log
}

// injectFaults causes one fault after another, and returns when the last has ended.
func (r *run) injectFaults(c *client) {
	for time.Sleep(time.Second); time.Since(r.began) < faultTime; time.Sleep(c.between(0, 1500)) {
		m, length := r.Members[c.IntN(3)], c.between(300, 4000)
		if c.IntN(4) == 0 {
			m = r.Leader()
		}
		other := r.Others(m)[c.IntN(2)]
		stallApplier := func(i int) { r.faults.applyAt[i].Store(time.Now().Add(length).UnixNano()) }
		all := []struct {
			name  string
			begin func()
		}{
			{"cut off", func() { r.Isolate(m) }},
			{"cut to " + other.Name, func() { r.Net.Cut(m.Host, other.Host) }},
			{"slow links", func() {
				for _, o := range r.Others(m) {
					r.Net.Delay(m.Host, o.Host, c.between(1, 900))
					r.Net.Delay(o.Host, m.Host, c.between(1, 400))
				}
			}},
			{"cut off, then reset", func() {
				r.Isolate(m)
				time.AfterFunc(length/2, func() { r.Net.Reset(m.Host, other.Host); r.Net.Reset(other.Host, m.Host) })
			}},
			{"stalled disk", m.StallDisk},
			{"stalled disk, with " + other.Name, func() { m.StallDisk(); other.StallDisk() }},
			{"stalled applier", func() { stallApplier(slices.Index(r.Members, m)) }},
			{"long command", func() { stallApplier(0); stallApplier(1); stallApplier(2) }},
			{"killed", m.Kill},
			{"stopped", m.Stop},
		}
		fault := all[c.IntN(len(all))]
		r.T.Logf("%v: %s for %v: %s", time.Since(r.began), m.Name, length, fault.name)
		r.faults.phase.Add(1)
		fault.begin()
		time.Sleep(length)
		r.faults.phase.Add(1)
		r.Net.HealAll()
		m.ResumeDisk()
		other.ResumeDisk()
		if m.Member == nil {
			r.Start(m)
		}
		if c.IntN(2) == 0 {
			time.Sleep(c.between(0, 100))
			r.handOver(c.IntN(2))
		}
	}
}

// handOver asks the leader to make one of its two followers lead.
func (r *run) handOver(follower int) {
	leader := r.Leader()
	to := r.Others(leader)[follower]
	ctx, cancel := context.WithTimeout(r.root, time.Second)
	defer cancel()
	r.T.Logf("%v: %s hands over to %s", time.Since(r.began), leader.Name, to.Name)
	_ = leader.Node().TransferLeadership(ctx, to.Node().MemberID()) // an election may come first
}
