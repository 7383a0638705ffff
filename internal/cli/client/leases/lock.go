package leases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// exitLockBusy is the exit code when --timeout ends while somebody else holds the lock. It is EX_TEMPFAIL of sysexits.h.
const exitLockBusy = 75

// lockOptions are the flags of the command lock.
type lockOptions struct {
	ttl                 int
	timeout             time.Duration
	stdin, stopWhenLost bool
}

// LockCommand returns the command lock.
func LockCommand(f *connect.Program) *cobra.Command {
	var o lockOptions
	cmd := &cobra.Command{
		Use:   "lock <name> [command arg ...]",
		Short: "Hold a lock until stopped, or while a command runs",
		Long: `Hold a lock until stopped, or while a command runs.

The lock is a key below <name>/ on a lease that is kept alive; whoever wants it waits until all keys there that are
older than its own have gone. With a command the lock is held while the command runs; it finds the key in ETCD_LOCK_KEY
and the revision in ETCD_LOCK_REV, and its exit code is that of lock. Put -- before a command that has flags.
After SIGINT, SIGTERM, SIGHUP or SIGQUIT, lock keeps the lock until the command has ended.

If the lease cannot be renewed in time, the lock is lost and another holder may start. lock says so at once, and fails
when the command has ended. Under the name etcdctl it only warns.`,
		Example: `  lock door
  lock door -- sh -c 'echo $ETCD_LOCK_KEY'
  lock door --timeout=30s --stdin -- psql < changes.sql`,
	}
	cmdline.TTLVar(cmd.Flags(), &o.ttl, "ttl", 10, "time to live of the lease")
	cmd.Flags().BoolVar(&o.stopWhenLost, "stop-when-lost", false, "if the lock is lost, send SIGTERM to the command and, on Linux, to all processes that it has started")
	cmd.Flags().BoolVar(&o.stdin, "stdin", false, "pass the standard input on to the command")
	cmdline.DurationVar(cmd.Flags(), &o.timeout, "timeout", 0,
		"exit with code 75 if somebody else still holds the lock after this time; 0 does not wait (default: "+
			"no limit)")
	cmd.Args = cmdline.Args(cobra.MinimumNArgs(1), "lock takes a lock name argument and an optional command to execute")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if o.stopWhenLost && runtime.GOOS == "windows" {
			return cmdline.BadArguments("--stop-when-lost sends SIGTERM, which Windows does not have")
		}
		if (o.stopWhenLost || o.stdin) && len(args) == 1 {
			return cmdline.BadArguments("--stop-when-lost and --stdin need a command to run")
		}
		if o.timeout < 0 {
			return cmdline.BadArguments("--timeout must not be negative")
		}
		return untilSignal(f, cmd, func(ctx context.Context, client *clientv3.Client, p *output.Printer) error {
			session, mutex, err := o.acquire(ctx, cmd, client, args[0], f.Globals.CommandTimeout)
			if err != nil {
				return err
			}
			if len(args) > 1 {
				return o.runHolding(cmd, session, mutex, args[1:])
			}
			return holdLock(ctx, cmd, session, mutex, p)
		})
	})
	return cmd
}

// acquire waits for the lock. With --timeout it first asks for it within requestTimeout, so that a short timeout
// never fails on a free lock.
func (o lockOptions) acquire(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, name string, requestTimeout time.Duration) (*concurrency.Session, *concurrency.Mutex, error) {
	limited, asking := cmd.Flags().Changed("timeout"), ctx
	if limited {
		var cancel context.CancelFunc
		asking, cancel = context.WithTimeout(ctx, max(o.timeout, requestTimeout))
		defer cancel()
	}
	session, err := newSession(asking, client, o.ttl)
	if err != nil {
		return nil, nil, err
	}
	mutex := concurrency.NewMutex(session, name)
	if !limited {
		return session, mutex, whileWaiting(ctx, cmd, client, mutex.Lock)
	}
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	if err = whileWaiting(asking, cmd, client, mutex.TryLock); errors.Is(err, concurrency.ErrLocked) && ctx.Err() == nil {
		err = whileWaiting(ctx, cmd, client, mutex.Lock)
	}
	withdrawn := mutex.Key() == "\x00" // the mutex has waited and deleted its key, so the cluster does answer
	if errors.Is(err, concurrency.ErrLocked) || withdrawn && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = cmdline.WithExitCode(exitLockBusy, fmt.Errorf("somebody else holds the lock %q, and --timeout=%s has passed", name, o.timeout))
	}
	return session, mutex, err
}

// holdLock prints the key of the lock, and holds the lock until ctx ends.
func holdLock(ctx context.Context, cmd *cobra.Command, session *concurrency.Session, mutex *concurrency.Mutex, p *output.Printer) error {
	client := session.Client()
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
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: errors.New("session expired"), Hint: "The lock is lost: its lease has expired or was revoked, or its key was deleted."}
	}
}

// runHolding runs a command while the lock is held, and then releases the lock. The error has the command's
// exit code. If the lock is lost meanwhile, stopWhenLost sends the command SIGTERM. The loss is an error too,
// unless the program runs as etcdctl without stopWhenLost.
func (o lockOptions) runHolding(cmd *cobra.Command, session *concurrency.Session, mutex *concurrency.Mutex, command []string) error {
	client := session.Client()
	job := exec.Command(command[0], command[1:]...)
	variable := "ETCD_LOCK_KEY=" + mutex.Key()
	job.Env = append(os.Environ(), variable, fmt.Sprintf("ETCD_LOCK_REV=%d", mutex.Header().Revision)) // the last value counts
	job.Stdout, job.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
	if o.stdin {
		job.Stdin = cmd.InOrStdin()
	}
	// These signals would end this process, and leave the command running without the lock.
	discarded := make(chan os.Signal, 1)
	defer signal.Stop(discarded)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE} {
		if !signal.Ignored(s) { // under nohup, the command must inherit that the signal is ignored
			signal.Notify(discarded, s)
		}
	}
	lost := false
	markLost := func() {
		lost = true
		cmdline.Warn(cmd, "the lock is lost, and another holder may be running.")
	}
	signalled := map[int]bool{}
	stop := func(known ...int) {
		if o.stopWhenLost && lost {
			terminate(cmd, jobProcesses(known, variable), signalled)
		}
	}
	err := job.Start()
	if err == nil {
		ended := make(chan error, 1)
		go func() { ended <- job.Wait() }()
		select {
		case err = <-ended:
		case <-whenLost(session, mutex):
			markLost()
			stop(job.Process.Pid)
			err = <-ended
		}
	}
	stop() // the command may have started a process just before its signal
	unlockErr := release(client, func(ctx context.Context) error {
		r, err := client.Delete(ctx, mutex.Key())
		if err == nil && r.Deleted == 0 && !lost {
			markLost()
			stop()
		}
		return err
	})
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case lost && (o.stopWhenLost || terminal.IsHoldfast(cmd)) && (!exited || exit.ExitCode() < 0):
		return errors.New("the lock was lost while the command ran")
	case exited:
		return cmdline.WithExitCode(exit.ExitCode(), err)
	}
	return cmp.Or(err, unlockErr)
}

// terminate sends SIGTERM to the processes that are not in signalled, and adds them to it.
func terminate(cmd *cobra.Command, pids []int, signalled map[int]bool) {
	for _, pid := range pids {
		if process, err := os.FindProcess(pid); err == nil && !signalled[pid] {
			signalled[pid] = true
			if err := process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
				cmdline.Warn(cmd, "the process %d could not be stopped: %v.", pid, err)
			}
		}
	}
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
