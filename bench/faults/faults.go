// Package faults lets the faults of package launch happen, with the writes that some need to have an effect.
package faults

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/load"
	"holdfast/internal/testkit/launch"
)

// OfOneMember returns the faults in which one of three members half lives.
func OfOneMember() []launch.Fault {
	return Named("leader-log", "follower-log", "leader-store", "follower-store", "leader-cut", "follower-cut",
		"leader-no-send", "leader-no-receive", "one-link", "slow-syncs", "loss", "follower-loss", "leader-mtu",
		"follower-mtu", "full-disk", "paused", "vanished")
}

// Named returns faults of launch. The names are constants, so an unknown one is a bug.
func Named(names ...string) []launch.Fault {
	chosen, err := launch.FaultsNamed(names...)
	if err != nil {
		panic(err)
	}
	return chosen
}

// WithCluster calls use with a new cluster to which the fault can happen. Its first member leads. If the fault
// concerns the store, that has a number of keys.
func WithCluster(
	ctx context.Context, config launch.Config, f launch.Fault, keys int, use func(*launch.Cluster) error,
) error {
	config.Faults = []launch.Fault{f}
	c, err := launch.StartCluster(ctx, config)
	if err != nil {
		return err
	}
	defer c.Close()
	if f.ColdStore {
		if err := fillAndRestart(ctx, c, keys); err != nil {
			return err
		}
	}
	if err := c.LeaderFirst(ctx); err != nil {
		return err
	}
	if err := use(c); err != nil {
		return fmt.Errorf("%w\n%s", err, c.Members[0].LogTail())
	}
	return nil
}

// fillAndRestart writes keys and restarts each member, so that the members must read those keys from their stores.
func fillAndRestart(ctx context.Context, c *launch.Cluster, keys int) error {
	if _, err := load.FillUp(keys).Run(ctx, c.Members[0]); err != nil {
		return err
	}
	launch.AllowFirstScan(ctx)
	for _, v := range c.Members {
		if err := v.Stop(syscall.SIGTERM); err != nil {
			return err
		}
		if _, err := load.StartAgain(ctx, v); err != nil {
			return err
		}
	}
	return nil
}

// Begin begins a fault. If it drops only large packets, a client writes large values until heal is called.
func Begin(ctx context.Context, c *launch.Cluster, f launch.Fault) (heal func() error, err error) {
	outage, err := f.Begin(ctx, c)
	if err != nil {
		return nil, err
	}
	if !f.LargeValues {
		return outage.Heal, nil
	}
	client, err := clientv3.New(c.ClientConfig())
	if err != nil {
		return nil, errors.Join(err, outage.Heal())
	}
	go func() {
		for ; client.Ctx().Err() == nil; time.Sleep(100 * time.Millisecond) {
			soon, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, _ = client.Put(soon, "large", strings.Repeat("x", 4000)) // only the other clients are measured
			cancel()
		}
	}()
	return func() error {
		_ = client.Close() // ends the writes
		return outage.Heal()
	}, nil
}

// CheckMachine returns an error if this machine cannot drop packets. It starts no member, and may write in dir.
func CheckMachine(dir string) error {
	config := launch.Config{Server: launch.Holdfast(""), Size: 1, Dir: dir, Faults: Named("loss")}
	c, err := launch.NewCluster(config)
	if err != nil {
		return err
	}
	return c.Close()
}
