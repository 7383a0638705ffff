package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
)

// ofOneMember returns the faults in which one of three members half lives.
func ofOneMember() []launch.Fault {
	return faultsNamed("leader-log", "follower-log", "leader-store", "follower-store", "leader-cut", "follower-cut",
		"leader-no-send", "leader-no-receive", "one-link", "slow-syncs", "loss", "follower-loss", "leader-mtu",
		"follower-mtu", "full-disk", "paused", "vanished")
}

// faultsNamed returns faults of launch. The names are constants, so an unknown one is a bug.
func faultsNamed(names ...string) []launch.Fault {
	chosen, err := launch.FaultsNamed(names...)
	if err != nil {
		panic(err)
	}
	return chosen
}

// withCluster calls use with a new cluster to which the fault can happen. Its first member leads. If the fault
// concerns the store, that has a number of keys.
func withCluster(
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
	if _, err := fillUp(keys).run(ctx, c.Members[0]); err != nil {
		return err
	}
	for _, v := range c.Members {
		if err := v.Stop(syscall.SIGTERM); err != nil {
			return err
		}
		if _, err := startAgain(ctx, v); err != nil {
			return err
		}
	}
	return nil
}

// beginFault begins a fault. If it drops only large packets, a client writes large values until heal is called.
func beginFault(ctx context.Context, c *launch.Cluster, f launch.Fault) (heal func() error, err error) {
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

// checkMachine returns an error if this machine cannot drop packets. It starts no member, and may write in dir.
func checkMachine(dir string) error {
	config := launch.Config{Server: launch.Holdfast(""), Size: 1, Dir: dir, Faults: faultsNamed("loss")}
	c, err := launch.NewCluster(config)
	if err != nil {
		return err
	}
	return c.Close()
}
