package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/gate"
	"holdfast/bench/stats"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

// A target is a work that runs with this build alone, and has its own limit. It returns what misses that.
type target func(ctx context.Context, t trial) (findings []string, err error)

const (
	// siteSize is the number of members at each site.
	siteSize = 3
	// recoveryLimit is the time from the start of a survivor to its first write.
	recoveryLimit = 15 * time.Second
)

// A trial is one run of a target.
type trial struct {
	pair
	server launch.Server
	dir    string
	length time.Duration
	out    io.Writer
}

// onSites calls use with a new cluster of three voters, the leader first, and of observers at a second site.
func (t trial) onSites(ctx context.Context, observers int, archives bool, use func(*launch.Cluster) error) (err error) {
	dir, err := os.MkdirTemp(t.dir, t.name+"-")
	if err != nil {
		return err
	}
	config := launch.Config{
		Server: t.server, Size: siteSize + observers, Listed: true, Observers: observers, Dir: dir,
		Hardware: launch.Hardware{Disk: t.disk, Links: cmp.Or(t.links, "regions")},
	}
	if archives {
		config.Flags = []string{"--archive", filepath.Join(dir, "archive")}
		if err := os.Mkdir(config.Flags[1], 0o700); err != nil {
			return err
		}
	}
	if config.Faults, err = launch.FaultsNamed("no-space", "vanished"); err != nil {
		return err
	}
	if config.TLS, err = launch.NewSecret(t.server, dir); err != nil {
		return err
	}
	c, err := launch.NewCluster(config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := start(ctx, c, t.disk); err != nil {
		return err
	}
	return use(c)
}

// besideObservers compares the writes of voters without observers, and beside observers that prepare has changed. Like
// a pair, it fails only if a second run has the same finding (W4).
//
// The two clusters run at the same time. Real observers have their own machines, but these take processor time from
// the voters. So they must take it from the voters of both clusters. The speed of the machine is then the same too.
func besideObservers(prepare func(context.Context, *launch.Cluster) error) target {
	once := func(ctx context.Context, t trial, title string) (findings []string, err error) {
		ctx, cancel := context.WithTimeout(ctx, t.length+setupTimeout)
		defer cancel()
		err = t.onSites(ctx, 0, false, func(plain *launch.Cluster) error {
			return t.onSites(ctx, siteSize, false, func(observed *launch.Cluster) error {
				if err := prepare(ctx, observed); err != nil {
					return err
				}
				outcomes, err := t.writeAtVoters(ctx, observed, plain)
				if err != nil {
					return err
				}
				fmt.Fprintf(t.out, "\n%-36s %10s %10s\n", title, "observers", "none")
				findings = judgeObservers(t.out, outcomes[0], outcomes[1])
				return errors.Join(checkRunning(observed), checkRunning(plain))
			})
		})
		return findings, err
	}
	return func(ctx context.Context, t trial) ([]string, error) {
		return gate.Confirm(func(again bool) ([]string, error) { return once(ctx, t, t.title(again)) })
	}
}

// voterWrites are the kinds of requests of writeAtVoters, by the position of their member.
var voterWrites = []string{"put at the leader", "put at a follower"}

// writeAtVoters writes 40 small values a second at the leader of each cluster, and as many at a follower.
func (t trial) writeAtVoters(ctx context.Context, clusters ...*launch.Cluster) ([]map[string]outcome, error) {
	var outcomes []map[string]outcome
	var flows []flow
	for _, c := range clusters {
		l := &load{length: t.length, outcomes: map[string]outcome{}}
		defer l.close()
		for _, m := range c.Members {
			l.members = append(l.members, configAt(c, m))
		}
		clients, err := l.connectAll(ctx, len(voterWrites))
		if err != nil {
			return nil, err
		}
		for i, kind := range voterWrites {
			flows = append(flows, flow{25 * time.Millisecond, func(n int) {
				l.request(ctx, kind, func(ctx context.Context) error {
					return errorOf(clients[i].Put(ctx, fmt.Sprintf("/settings/%d/%d", i, n), fmt.Sprintf("%0256d", n)))
				})
			}})
		}
		outcomes = append(outcomes, l.outcomes)
	}
	(&load{length: t.length}).pace(ctx, flows...)
	return outcomes, ctx.Err()
}

// judgeObservers prints the median latencies with and without observers, and returns the findings.
func judgeObservers(out io.Writer, with, without map[string]outcome) (findings []string) {
	for _, kind := range voterWrites {
		got := stats.Milliseconds(stats.Percentile(with[kind].took, 0.5))
		base := stats.Milliseconds(stats.Percentile(without[kind].took, 0.5))
		fmt.Fprintf(out, "  %-34s %10.2f %10.2f\n", kind+", median ms", got, base)
		if gate.Slower(got, base, 0) {
			findings = append(findings, kind+": observers raise the median latency")
		}
		if failed := with[kind].failed + without[kind].failed; failed > 0 {
			fmt.Fprintf(out, "  %s: %d failed; first: %v\n", kind, failed,
				errors.Join(with[kind].firstError, without[kind].firstError))
			findings = append(findings, kind+": writes fail")
		}
	}
	return findings
}

// harmObservers gives the first observer stalling storage, fills the disk of the second, and unplugs the third.
func harmObservers(ctx context.Context, c *launch.Cluster) error {
	slow, full, dead := c.Members[siteSize], siteSize+1, c.Members[siteSize+2]
	model, errModel := hardware.DiskNamed("stalling-storage")
	faults, errFaults := launch.FaultsNamed("no-space")
	if err := errors.Join(errModel, errFaults); err != nil {
		return err
	}
	swap := func() { c.Members[faults[0].Hits], c.Members[full] = c.Members[full], c.Members[faults[0].Hits] }
	swap() // a fault chooses its member by position
	_, errFull := faults[0].Begin(ctx, c)
	swap()
	_, errDead := c.Unplug(dead)
	// A dead machine takes no processor time from the others.
	return errors.Join(errFull, errDead, dead.Signal(syscall.SIGSTOP), slow.Device().Become(model))
}

// loseSite fails if a recovery takes too long in two runs (W4).
func loseSite(ctx context.Context, t trial) ([]string, error) {
	return gate.Confirm(func(again bool) ([]string, error) { return loseSiteOnce(ctx, t, t.title(again)) })
}

// loseSiteOnce silences the main site of a cluster with passwords and an archive, and recovers it at an observer.
func loseSiteOnce(ctx context.Context, t trial, title string) (findings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	err = t.onSites(ctx, siteSize, true, func(c *launch.Cluster) error {
		survivor := c.Members[siteSize]
		if err := requirePassword(ctx, c); err != nil {
			return err
		}
		if _, err := survivor.Put(ctx, "before", "the loss"); err != nil {
			return err
		}
		for _, m := range c.Members[:siteSize] {
			if _, err := c.Unplug(m); err != nil {
				return err
			}
		}
		for _, m := range c.Members[:siteSize] {
			m.Kill()
		}
		if err := survivor.Stop(syscall.SIGTERM); err != nil {
			return err
		}
		time.Sleep(leaderMemory)
		began := time.Now()
		args := survivor.RecoverArgs("--yes", "--discard-newer")
		if err := survivor.Network.Run(t.server.Binary, args...); err != nil {
			return err
		}
		started := time.Now()
		if err := survivor.Start(); err != nil {
			return err
		}
		if _, err := survivor.Put(ctx, "after", "the loss"); err != nil {
			return err
		}
		took := time.Since(started)
		fmt.Fprintf(t.out, "\n%s\n  %-34s %10.1f  (not judged)\n  %-34s %10.1f  (at most %.1f)\n", title,
			"holdfast recover, s", started.Sub(began).Seconds(),
			"from the start to a write, s", took.Seconds(), recoveryLimit.Seconds())
		if took > recoveryLimit {
			findings = append(findings, fmt.Sprintf("the first write comes over %v after the start", recoveryLimit))
		}
		return nil
	})
	return findings, err
}

// leaderMemory is how long "holdfast recover" refuses after the loss of the voters: two election timeouts and a margin.
const leaderMemory = 3 * time.Second

// requirePassword enables authentication, and lets the later calls of package launch log in.
func requirePassword(ctx context.Context, c *launch.Cluster) error {
	const user, password = "root", "the password of root"
	client, err := clientv3.New(configAt(c, c.Members[0]))
	if err != nil {
		return err
	}
	defer client.Close()
	c.LogIn(user, password)
	return errors.Join(
		errorOf(client.UserAdd(ctx, user, password)),
		errorOf(client.UserGrantRole(ctx, user, "root")),
		errorOf(client.AuthEnable(ctx)),
	)
}
