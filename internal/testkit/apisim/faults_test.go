package apisim

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/internal/testkit/membertest"
)

// faults is what members and clients know of the faults.
type faults struct {
	applyAt [maxMembers]atomic.Int64 // the time until which each member applies nothing, in Unix nanoseconds
	phase   atomic.Int64             // odd during a fault that can keep a member's commands out of the log
}

// injectFaults causes one fault after another, and returns when the last has ended.
func (r *run) injectFaults(c *client) {
	for time.Sleep(time.Second); time.Since(r.began) < faultTime; time.Sleep(c.between(0, 1500)) {
		m, length := r.Members[c.IntN(len(r.Members))], c.between(300, 4000)
		leader := r.Leader()
		if c.IntN(4) == 0 {
			m = leader
		}
		other := c.pick(r.Others(m))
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
			{"stalled majority", c.stallMajority},
			{"stalled majority, then a handover", func() {
				c.stallMajority()
				time.Sleep(c.between(500, 4000))
				c.handOver(leader)
			}},
			{"stalled majority, then the leader is killed", func() {
				c.stallMajority()
				time.Sleep(c.between(500, 4000))
				leader.Kill()
			}},
			{"stalled majority, then the leader is cut off", func() {
				c.stallMajority()
				time.Sleep(c.between(500, 4000))
				r.Isolate(leader)
				r.resumeDisks()
			}},
			{"stalled applier", func() { stallApplier(slices.Index(r.Members, m)) }},
			{"long command", func() {
				for i := range r.Members {
					stallApplier(i)
				}
			}},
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
		r.resumeDisks()
		for _, each := range r.Members {
			if each.Member == nil {
				r.Start(each)
			}
		}
		if c.IntN(2) == 0 {
			time.Sleep(c.between(0, 100))
			c.handOver(r.Leader())
		}
	}
}

func (c *client) pick(members []*membertest.Member) *membertest.Member {
	return members[c.IntN(len(members))]
}

// stallMajority stalls the disks of so many voters that nothing commits.
func (c *client) stallMajority() {
	n := len(c.voters)
	for _, i := range c.Perm(n)[c.IntN(n/2+1):] {
		c.voters[i].StallDisk()
	}
}

func (r *run) resumeDisks() {
	for _, m := range r.Members {
		m.ResumeDisk()
	}
}

// handOver asks the leader to make another member lead.
func (c *client) handOver(leader *membertest.Member) {
	r, to := c.run, c.pick(c.Others(leader))
	ctx, cancel := context.WithTimeout(r.root, time.Second)
	defer cancel()
	r.T.Logf("%v: %s hands over to %s", time.Since(r.began), leader.Name, to.Name)
	_ = leader.Node().TransferLeadership(ctx, to.Node().MemberID()) // an election may come first
}
