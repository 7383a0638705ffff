package leases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// LockCommand returns the command lock.
func LockCommand(f *connect.Program) *cobra.Command {
	var ttl int
	var stop bool
	cmd := &cobra.Command{
		Use:   "lock <name> [command arg ...]",
		Short: "Hold a lock until stopped, or while a command runs",
		Long: `Hold a lock until stopped, or while a command runs.

The lock is a key below <name>/ on a lease that is kept alive; whoever wants it waits until all keys there that are
older than its own have gone. With a command the lock is held while the command runs; it finds the key in ETCD_LOCK_KEY
and the revision in ETCD_LOCK_REV, and its exit code is that of lock. Put -- before a command that has flags.

If the lease cannot be renewed in time, the lock is lost and another holder may start. lock says so at once, and fails
when the command has ended. Under the name etcdctl it only warns. A script must pass the signal of --stop-when-lost on to
the programs that it has started.`,
		Example: `  lock door
  lock door -- sh -c 'echo $ETCD_LOCK_KEY'`,
	}
	cmd.Flags().IntVar(&ttl, "ttl", 10, "time to live of the lease, in `seconds`")
	cmd.Flags().BoolVar(&stop, "stop-when-lost", false, "send SIGTERM to the command if the lock is lost")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmdline.BadArguments("lock takes a lock name argument and an optional command to execute")
		}
		if stop && len(args) == 1 {
			return cmdline.BadArguments("--stop-when-lost needs a command to run")
		}
		return untilSignal(f, cmd, func(ctx context.Context, client *clientv3.Client, p *output.Printer) error {
			return holdLock(ctx, cmd, client, p, ttl, stop, args[0], args[1:])
		})
	})
	return cmd
}

// holdLock acquires the lock and holds it while command runs. Without a command, it holds it until ctx ends.
func holdLock(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, p *output.Printer, ttl int, stopWhenLost bool, name string, command []string) error {
	session, err := newSession(ctx, client, ttl)
	if err != nil {
		return err
	}
	mutex := concurrency.NewMutex(session, name)
	if err := whileWaiting(ctx, cmd, client, mutex.Lock); err != nil {
		return err
	}
	if len(command) > 0 {
		return runHolding(cmd, session, mutex, stopWhenLost, command)
	}
	have, err := client.Get(ctx, mutex.Key())
	switch {
	case err != nil:
		return err
	case len(have.Kvs) == 0:
		return errors.New("lock lost on init")
	}
	if err := p.Print(output.GetReply((*pb.RangeResponse)(have))); err != nil {
		return err
	}
	lost := session.Done() // etcdctl notices only the end of the lease
	if terminal.IsHoldfast(cmd) {
		lost = whenLost(session, mutex)
	}
	select {
	case <-ctx.Done():
		return release(client, mutex.Unlock)
	case <-lost:
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: errors.New("session expired"), Hint: "The lock is lost: its lease has ended, or its key was deleted."}
	}
}

// runHolding runs a command while the lock is held, and then releases the lock. The error has the command's
// exit code. If the lock is lost meanwhile, stopWhenLost sends the command SIGTERM. The loss is an error too,
// unless the program runs as etcdctl without stopWhenLost.
func runHolding(cmd *cobra.Command, session *concurrency.Session, mutex *concurrency.Mutex, stopWhenLost bool, command []string) error {
	client := session.Client()
	job := exec.Command(command[0], command[1:]...)
	job.Env = append(os.Environ(), "ETCD_LOCK_KEY="+mutex.Key(), fmt.Sprintf("ETCD_LOCK_REV=%d", mutex.Header().Revision)) // the last value counts
	job.Stdout, job.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
	lost := false
	markLost := func() {
		lost = true
		cmdline.Warn(cmd, "the lock is lost, and another holder may be running.")
	}
	err := job.Start()
	if err == nil {
		ended := make(chan error, 1)
		go func() { ended <- job.Wait() }()
		select {
		case err = <-ended:
		case <-whenLost(session, mutex):
			if markLost(); stopWhenLost {
				_ = job.Process.Signal(syscall.SIGTERM) // it may have ended just now
			}
			err = <-ended
		}
	}
	unlockErr := release(client, func(ctx context.Context) error {
		r, err := client.Delete(ctx, mutex.Key())
		if err == nil && r.Deleted == 0 && !lost {
			markLost()
		}
		return err
	})
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case lost && (stopWhenLost || terminal.IsHoldfast(cmd)) && (!exited || exit.ExitCode() < 0):
		return errors.New("the lock was lost while the command ran")
	case exited:
		return cmdline.WithExitCode(exit.ExitCode(), err)
	}
	return cmp.Or(err, unlockErr)
}

// whenLost returns a channel that is closed when the session ends, or when somebody deletes the key of the lock.
func whenLost(session *concurrency.Session, mutex *concurrency.Mutex) <-chan struct{} {
	lost, client := make(chan struct{}), session.Client()
	go func() {
		defer close(lost)
		for r := range client.Watch(session.Ctx(), mutex.Key(), clientv3.WithRev(mutex.Header().Revision), clientv3.WithFilterPut()) {
			if len(r.Events) > 0 {
				return
			}
		}
		<-session.Done() // the watch may also end after a compaction
	}()
	return lost
}
