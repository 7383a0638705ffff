package launch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"
)

// A Fault is something that happens to a cluster and lasts until it is healed.
type Fault struct {
	Name, Label string
	Size        int  // the least number of members
	Hits        int  // the position of the member whose clients suffer most
	ColdStore   bool // it is felt only if the members have been restarted since keys were written
	LargeValues bool // it is felt only if values of more than 1400 bytes are written meanwhile

	needs needs
	begin func(ctx context.Context, c *Cluster) (*Outage, error)
}

// needs says what a cluster must have from its start, so that a fault can begin later.
type needs uint8

const (
	needsSyncs    needs = 1 << iota // a filter for syncs
	needsReads                      // and for reads
	needsCuts                       // relays or a firewall
	needsFirewall                   // a network of its own
	needsOwnDisk                    // a file system for each member
)

// The positions of the members when a fault begins.
const (
	leader = iota
	follower
	third
)

// Faults returns all faults.
func Faults() (all []Fault) {
	add := func(name, label string, f Fault) {
		f.Name, f.Label, f.Size = name, label, cmp.Or(f.Size, 3)
		all = append(all, f)
	}
	const slow = 300 * time.Millisecond
	alone := holdSyncs(logFiles, forever, leader)
	alone.Size = 1

	add("leader-log", "the leader's log stalls", holdSyncs(logFiles, forever, leader))
	add("follower-log", "a follower's log stalls", holdSyncs(logFiles, forever, follower))
	add("alone-log", "the only member's log stalls", alone)
	add("followers-log", "the logs of both followers stall", holdSyncs(logFiles, forever, follower, third))
	add("majority-log", "the logs of the leader and another member stall",
		holdSyncs(logFiles, forever, leader, follower))
	add("leader-store", "the leader's store stalls", stallStore(leader))
	add("follower-store", "a follower's store stalls", stallStore(follower))
	add("leader-syncs", "all syncs of the leader hang", holdSyncs(allFiles, forever, leader))
	add("follower-syncs", "all syncs of a follower hang", holdSyncs(allFiles, forever, follower))
	add("slow-syncs", "syncs take 300 ms", holdSyncs(logFiles, slow, leader))
	add("leader-slow-disk", "all syncs of the leader take 300 ms", holdSyncs(allFiles, slow, leader))
	add("failed-sync", "the leader's syncs fail", failSyncs(leader))

	add("full-disk", "a follower's disk is full", fillDisk(follower, false))
	add("no-space", "a follower's disk has no byte left", fillDisk(follower, true))
	add("damaged-store", "a file of a follower's store is damaged", damageRunning(follower))
	add("damaged-restart", "a follower starts with a damaged store", damageStopped(follower))

	add("leader-cut", "the leader is cut off", isolate(leader, true, true))
	add("follower-cut", "a follower is cut off", isolate(follower, true, true))
	add("leader-no-send", "the leader cannot send", isolate(leader, true, false))
	add("leader-no-receive", "the leader cannot receive", isolate(leader, false, true))
	add("one-link", "one link is cut", cutBetween(follower, leader))
	add("loss", "15 % of packets are lost", losePackets(leader, randomPackets))
	add("follower-loss", "a follower loses 15 % of packets", losePackets(follower, randomPackets))
	add("leader-mtu", "the leader has a wrong MTU", losePackets(leader, largePackets))
	add("follower-mtu", "a follower has a wrong MTU", losePackets(follower, largePackets))
	add("vanished", "the leader vanishes", vanish(leader))

	add("paused", "the leader is paused", pause(leader))
	add("follower-paused", "a follower is paused", pause(follower))
	add("leader-killed", "the leader is killed", end(syscall.SIGKILL, leader))
	add("follower-killed", "a follower is killed", end(syscall.SIGKILL, follower))
	add("all-killed", "all three members are killed", end(syscall.SIGKILL, leader, follower, third))
	add("leader-stopped", "the leader is stopped", end(syscall.SIGTERM, leader))
	return all
}

// FaultsNamed returns the faults with these names, in this order.
func FaultsNamed(names ...string) (chosen []Fault, err error) {
	all := Faults()
	for _, name := range names {
		at := slices.IndexFunc(all, func(f Fault) bool { return f.Name == name })
		if at < 0 {
			return nil, fmt.Errorf("there is no fault %q", name)
		}
		chosen = append(chosen, all[at])
	}
	return chosen, nil
}

// Begin lets the fault happen to a cluster whose first member leads. Several faults may last at the same time. ctx
// also limits the healing.
func (f Fault) Begin(ctx context.Context, c *Cluster) (*Outage, error) {
	switch {
	case f.needs&^c.needs != 0:
		return nil, fmt.Errorf("the fault %s is not in the cluster's Config.Faults", f.Name)
	case len(c.Members) < f.Size:
		return nil, fmt.Errorf("the fault %s needs %d members", f.Name, f.Size)
	}
	o, err := f.begin(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("begin the fault %s: %w", f.Name, err)
	}
	return o, nil
}

// An Outage is a fault that has begun.
type Outage struct {
	heal func() error
	felt func() (bool, error) // nil if the fault has had its effect when it has begun
}

// Felt reports whether the fault has met a packet or a system call, if it acts on those. Ask before Heal.
func (o *Outage) Felt() (bool, error) {
	if o.felt == nil {
		return true, nil
	}
	return o.felt()
}

// Heal ends the fault. It starts the members that the fault was meant to end, but does not wait until they answer. A
// second call does nothing.
func (o *Outage) Heal() error {
	heal := o.heal
	o.heal = func() error { return nil }
	return heal()
}

// at returns the members at some positions.
func (c *Cluster) at(positions []int) (members []*Member) {
	for _, position := range positions {
		members = append(members, c.Members[position])
	}
	return members
}
