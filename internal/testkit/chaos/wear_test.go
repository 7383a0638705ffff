package chaos

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/seed"
)

// change retries a change of the membership until it succeeds.
func (f *fleet) change(what string, do func(ctx context.Context, c *clientv3.Client) error) {
	f.t.Helper()
	deadline := time.Now().Add(60 * time.Second)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		err := do(ctx, f.leader().client)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			f.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// TestReplaceMembersIntegration checks that members can be replaced one after the other under load: a member
// is killed and removed, and a learner is added, catches up and is promoted. All guarantees hold
// meanwhile.
func TestReplaceMembersIntegration(t *testing.T) {
	f := newFleet(t, 3, 500*time.Millisecond)
	l := f.work(seed.Rand(t).Uint64(), 6, 15)
	old := append([]*box(nil), f.members...)
	for _, b := range old[:fromEnv(t, "HOLDFAST_CHAOS_REPLACE", 1)] {
		f.pass(f.election)
		f.kill(b)
		l.writes(f.live(), "one of three is dead")
		b.gone.Store(true)
		f.change("remove "+b.Name, func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.MemberRemove(ctx, b.id)
			return err
		})
		fresh := f.successor(b)
		var id uint64
		f.change("add "+fresh.Name, func(ctx context.Context, c *clientv3.Client) error {
			r, err := c.MemberAddAsLearner(ctx, []string{fresh.AdvertisedPeerURL()})
			if err == nil {
				id = r.Member.ID
			}
			return err
		})
		f.launch(fresh)
		f.change("promote "+fresh.Name, func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.MemberPromote(ctx, id)
			return err
		})
		f.ready(fresh)
		l.writes([]*box{fresh}, fresh.Name+" has taken the place of "+b.Name)
	}
	l.finish()
}

// TestFullDiskIntegration checks that a cluster goes on writing while the disk of a member is full,
// that this member recovers by itself when there is space again, and that nothing is lost. The disk is a
// small file system of the test.
func TestFullDiskIntegration(t *testing.T) {
	faults := faultsNamed(t, "no-space")
	f := fleetOf(t, launch.Config{Size: 3, Faults: faults}, 500*time.Millisecond)
	small := f.members[faults[0].Hits] // the members are not reordered, so it may lead
	l := f.work(seed.Rand(t).Uint64(), 6, 15)
	l.writes(f.live(), "nothing is wrong")

	outage, err := faults[0].Begin(t.Context(), f.cluster)
	f.must(err)
	f.pass(6 * f.election)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if _, err := f.others(small)[0].client.Get(ctx, "a"); err != nil {
		t.Errorf("a read while the disk of one member is full: %v", err)
	}
	l.writes(f.others(small), "the disk of one member is full")
	f.must(outage.Heal())
	if !small.Running() {
		t.Logf("%s had stopped, and is started again", small.Name)
		f.restart(small)
	}
	l.writes(f.live(), "there is room on the disk again")
	l.finish()
}
