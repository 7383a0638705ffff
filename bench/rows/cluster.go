package rows

import (
	"context"
	"os"
	"time"

	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

// config describes a cluster with the trial's system, certificates and delays.
func (t *trial) config(members int) launch.Config {
	config := launch.Config{Server: t.system.Server, Size: members, Dir: t.dir, TLS: t.identity}
	config.Hardware.Sync, config.Hardware.RoundTrip = t.delay(t.shape.syncDelay), t.delay(t.shape.roundTrip)
	return config
}

// delay returns the delays with a mean. They are uneven, as those of real disks and links are.
func (t *trial) delay(mean time.Duration) hardware.Latency {
	if t.evenDelays {
		return hardware.Latency{Min: mean}
	}
	return hardware.Around(mean)
}

// productionCluster starts members as kubeadm does: clients and members need a certificate. The first member is the leader.
func (t *trial) productionCluster(ctx context.Context, members int) (c *launch.Cluster, err error) {
	if t.identity, err = launch.NewTLS(t.dir); err != nil {
		return nil, err
	}
	t.identity.Mutual = true
	if c, err = launch.StartCluster(ctx, t.config(members)); err != nil {
		return nil, err
	}
	if err := c.LeaderFirst(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// startSingle starts one member with an empty directory, and waits until it answers.
func (t *trial) startSingle(ctx context.Context) (*launch.Member, error) {
	if err := os.RemoveAll(t.data()); err != nil {
		return nil, err
	}
	v, err := launch.NewMember(t.system.Server, t.data())
	if err != nil {
		return nil, err
	}
	v.TLS = t.identity
	if err := v.Start(); err != nil {
		return nil, err
	}
	if err := v.Ready(ctx); err != nil {
		v.Kill()
		return nil, err
	}
	return v, nil
}
