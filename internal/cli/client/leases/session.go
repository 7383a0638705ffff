package leases

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/throttle"
)

// untilSignal calls do with a client of all endpoints. The context of do ends when the user asks the command to end.
// There is no time limit. untilSignal adds an exit code and a hint to the error.
func untilSignal(f *connect.Program, cmd *cobra.Command, do func(ctx context.Context, client *clientv3.Client, p *output.Printer) error) error {
	c, p, err := f.Connect(cmd, output.UsualFormats)
	if err != nil {
		return err
	}
	client, err := c.Open(c.Spec.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, stop := cmdline.UntilSignal(cmd.Context())
	defer stop()
	return c.WrapError(c.FailFast(ctx, client, func(ctx context.Context) error { return do(ctx, client, p) }), c.Spec.DialTimeout)
}

// newSession grants a lease and keeps it alive until the client is closed. So a command that runs under a lock keeps
// the lock even after it was asked to end. ctx only limits the wait for the grant.
func newSession(ctx context.Context, client *clientv3.Client, ttl int) (*concurrency.Session, error) {
	if ttl <= 0 {
		ttl = 60 // the default of the library
	}
	lease, err := client.Grant(ctx, int64(ttl))
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(client, concurrency.WithLease(lease.ID))
}

// whileWaiting calls wait, which blocks until the command holds its lock or its
// leadership. After ctx ends, wait deletes its key, which blocks for ever if no
// member answers. So the client is closed releaseTimeout later.
func whileWaiting(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, wait func(context.Context) error) error {
	notice := time.AfterFunc(time.Second, func() { terminal.PrintIfInteractive(cmd, "Waiting: somebody else holds it. Ctrl-C gives up.") })
	defer notice.Stop()
	waiting, done := context.WithCancel(context.Background())
	defer done()
	defer context.AfterFunc(ctx, func() {
		if throttle.Sleep(waiting, releaseTimeout) {
			_ = client.Close()
		}
	})()
	return wait(ctx)
}

// releaseTimeout is the time limit of the last requests of a command.
const releaseTimeout = 5 * time.Second

// release releases a lock or a leadership. If no member answers in time, the end of the lease releases it.
func release(client *clientv3.Client, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(client.Ctx(), releaseTimeout)
	defer cancel()
	return do(ctx)
}
