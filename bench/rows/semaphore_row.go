package rows

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/testkit/launch"
)

const (
	semaphoreName  = "/bench/semaphore"
	semaphoreLimit = 2
	// semaphoreTimeout is the time limit of the row, so that a waiter that has failed does not hang it.
	semaphoreTimeout = 5 * time.Minute
)

// semaphore queues processes of "holdfast lock --limit", 100 at the usual scales, and stops each holder in turn. This
// build is the client of both systems. If each waiter read the queue after a release, the bytes that the member sends
// for a release would grow with the square of their number.
func semaphore(ctx context.Context, t *trial) ([]figure, error) {
	ctx, cancel := context.WithTimeout(ctx, semaphoreTimeout)
	defer cancel()
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	waiters := t.scale.Watchers / 10
	holders := make(chan *exec.Cmd, waiters+semaphoreLimit)
	for range cap(holders) {
		p, err := startWaiter(v, holders)
		if err != nil {
			return nil, err
		}
		defer p.Kill()
	}
	if err := awaitQueue(ctx, v, cap(holders), holders); err != nil {
		return nil, err
	}
	cpuBefore, err1 := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	sentBefore, err2 := sentBytes(ctx, v)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	holding := []*exec.Cmd{<-holders, <-holders}
	var handovers []time.Duration
	for range waiters {
		began := time.Now()
		if err := holding[0].Process.Signal(syscall.SIGTERM); err != nil {
			return nil, err
		}
		select {
		case next := <-holders:
			holding, handovers = append(holding[1:], next), append(handovers, time.Since(began))
		case <-ctx.Done():
			return nil, fmt.Errorf("nobody has taken a free slot: %w", ctx.Err())
		}
	}
	cpuAfter, err1 := usage.Settle(ctx, v.Pid(), t.scale.Settle)
	sentAfter, err2 := sentBytes(ctx, v)
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	return []figure{
		{metric: "cpu/release", unit: "µs", value: stats.Microseconds(cpuAfter-cpuBefore) / float64(waiters)},
		{metric: "sent/release", unit: "kB", value: (sentAfter - sentBefore) / 1000 / float64(waiters)},
		{metric: "handover p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(handovers, 0.5))},
	}, v.Stop(syscall.SIGTERM)
}

// startWaiter starts a process that is sent to holders when it has a slot, which is when it prints its key.
func startWaiter(v *launch.Member, holders chan<- *exec.Cmd) (*launch.Process, error) {
	binary, err := launch.Binary()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(binary, "lock", semaphoreName, fmt.Sprint("--limit=", semaphoreLimit), "--ttl=1h",
		"--endpoints="+v.ClientURL())
	cmd.Env, cmd.Stdout = launch.Environment(), onWrite(sync.OnceFunc(func() { holders <- cmd }))
	return launch.Start(cmd)
}

// onWrite is a writer that calls a function, and drops the text.
type onWrite func()

func (f onWrite) Write(text []byte) (int, error) {
	f()
	return len(text), nil
}

// awaitQueue waits until all processes have their keys, and the first ones hold the slots.
func awaitQueue(ctx context.Context, v *launch.Member, keys int, holders chan *exec.Cmd) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{v.ClientURL()}})
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		r, err := client.Get(ctx, semaphoreName+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil || r.Count == int64(keys) && len(holders) == semaphoreLimit {
			return err
		}
		throttle.Sleep(ctx, 100*time.Millisecond)
	}
}

// sentBytes returns how much the member has sent to clients.
func sentBytes(ctx context.Context, v *launch.Member) (float64, error) {
	return usage.Metric(ctx, http.DefaultClient, v.ClientURL(), "etcd_network_client_grpc_sent_bytes_total")
}
