package endurance

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"holdfast/bench/faults"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

const (
	// A run has this many rounds, each with a fault and a backup. A short run has fewer, of at least shortestRound.
	enduranceRounds = 12
	shortestRound   = 80 * time.Second
	outageTime      = 5 * time.Second
	// The rolling restart begins after this share of the run. A restart hides a leak, so until then only one member is
	// ever killed: the last. The first leads between the faults, so that the readings of a member are comparable.
	restartShare = 0.9
	killedMember = systems.ClusterSize - 1
)

// enduranceFaults affect the first two members.
var enduranceFaults = faults.Named(
	"leader-log", "follower-log", "slow-syncs", "leader-cut", "follower-cut", "leader-no-send", "one-link", "paused",
)

// operate causes the faults, takes the backups, and restarts all members. It returns at the end of the run.
func (d *deployment) operate(ctx context.Context, r *enduranceRun, random *rand.Rand) error {
	choice := slices.Clone(enduranceFaults)
	random.Shuffle(len(choice), func(i, j int) { choice[i], choice[j] = choice[j], choice[i] })
	// A fault interrupts the writes. That hides a store that frees space only at rest, so the first third has none.
	first := r.lasting / 3
	rounds := min(enduranceRounds, int((r.restartAt()-first)/shortestRound))
	for round := range rounds {
		length := (r.restartAt() - first) / time.Duration(rounds)
		if err := r.waitUntil(ctx, first+time.Duration(round)*length+length/2); err != nil {
			return err
		}
		var err error
		switch f := choice[round%len(choice)]; round % 3 {
		case 0:
			r.note(f.Label)
			err = d.suffer(ctx, f)
		case 1:
			r.note("a follower is killed, and " + f.Label)
			err = d.restart(ctx, killedMember, syscall.SIGKILL, func() error { return d.suffer(ctx, f) })
		case 2:
			r.note("the leader is killed, and stays away")
			if err = d.lead(ctx, killedMember); err == nil {
				err = d.restart(ctx, killedMember, syscall.SIGKILL, func() error { return waitFor(ctx, length/3) })
			}
		}
		if err != nil {
			return err
		}
		if err := errors.Join(d.lead(ctx, 0), d.backUp()); err != nil {
			return err
		}
	}
	if err := r.waitUntil(ctx, r.restartAt()); err != nil {
		return err
	}
	r.note("rolling restart")
	for i := range slices.Backward(d.Members) {
		if err := d.restart(ctx, i, syscall.SIGTERM, ctx.Err); err != nil {
			return err
		}
	}
	return r.waitUntil(ctx, r.lasting)
}

// suffer lets a fault last for outageTime.
func (d *deployment) suffer(ctx context.Context, f launch.Fault) error {
	outage, err := f.Begin(ctx, d.Cluster)
	if err != nil {
		return err
	}
	return errors.Join(waitFor(ctx, outageTime), outage.Heal())
}

// restart stops a member, calls meanwhile, starts the member, and waits until it serves.
func (d *deployment) restart(ctx context.Context, member int, signal syscall.Signal, meanwhile func() error) error {
	v := d.Members[member]
	d.mu.Lock()
	d.mu.stopped[member] = true
	d.mu.Unlock()
	if err := errors.Join(v.Stop(signal), meanwhile()); err != nil {
		return err
	}
	d.mu.Lock()
	err := v.Start()
	d.mu.stopped[member] = err != nil
	d.mu.Unlock()
	if err == nil {
		err = v.Ready(ctx)
	}
	return err
}

// lead waits until all members serve, and makes one the leader.
func (d *deployment) lead(ctx context.Context, member int) error {
	for _, v := range d.Members {
		if err := v.Ready(ctx); err != nil {
			return err
		}
	}
	client, err := d.connect(ctx, "", d.Members...)
	if err != nil {
		return err
	}
	defer client.Close()
	err = persist(ctx, func(ctx context.Context) error {
		s, err := d.Members[member].Status(ctx)
		if err == nil && s.Leader != s.Header.MemberId {
			// Only the leader accepts this. The client takes the members in turn, so a later attempt reaches it.
			_, err = client.MoveLeader(ctx, s.Header.MemberId)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("make %s the leader: %w", d.Members[member].Name, err)
	}
	return nil
}
