package leases

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"holdfast/internal/cli/child"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/terminal"
)

// leftoverPoll is how often a job that is being stopped is searched for processes that still run.
const leftoverPoll = 100 * time.Millisecond

// A job is the user's command, which lock, elect and register run.
type job struct {
	command      []string
	stdin        bool       // it gets the standard input
	stopWhenLost bool       // it must not outlive the hold, nor this process
	environment  []string   // further variables
	marker       string     // the one of them by which its processes are found, or empty
	onLoss       func(loss) // called before the job is stopped for a loss
	afterStart   func()     // may be nil
	beforeTerm   func()     // called before SIGTERM is passed on; may be nil

	session    *session
	child      *os.Process // nil once it has ended
	family     family
	terminated map[int]bool // the processes that have got SIGTERM
}

// run runs the job, and returns an error with its exit code. A job that was told to stop has ended only when all its
// processes have, because a shell ends at SIGTERM and leaves its current command running.
func (j *job) run(s *session, lost <-chan loss) error {
	j.session, j.family, j.terminated = s, family{marker: j.marker}, map[int]bool{}
	if len(s.signals) > 0 {
		return context.Canceled
	}
	// The first two would end this process, and leave the command running without the lock.
	for _, sig := range append([]os.Signal{syscall.SIGHUP, syscall.SIGQUIT}, userSignals...) {
		if !signal.Ignored(sig) { // under nohup, the command must inherit that the signal is ignored
			signal.Notify(s.signals, sig)
		}
	}
	if !signal.Ignored(syscall.SIGPIPE) {
		cmdline.IgnoreBrokenPipe()
	}
	ended, err := j.start()
	if err != nil {
		return err
	}
	if j.afterStart != nil {
		j.afterStart()
	}
	var kill, poll <-chan time.Time
	signalled, stopping, how := false, false, syscall.SIGTERM
	for {
		select {
		case sig := <-s.signals:
			if j.passOn(sig) {
				signalled, stopping = true, stopping || sig == syscall.SIGTERM
			}
		case l := <-lost:
			lost = nil
			if j.stopWhenLost { // before the warning, because the standard error may be a pipe that is full
				stopping, kill = true, time.After(time.Until(l.end))
				j.signalAll(how)
			}
			j.onLoss(l)
		case <-kill:
			how = syscall.SIGKILL
			j.signalAll(how)
		case err = <-ended:
			j.child = nil
			// Other signals than SIGTERM can mean a reload. They have stopped the job if they have ended the command.
			if exit, ok := errors.AsType[*exec.ExitError](err); ok && signalled && !exit.Exited() {
				stopping = true
			}
		case <-poll:
		}
		if j.child != nil {
			continue
		}
		if !stopping || j.signalAll(how) == 0 {
			break
		}
		poll = time.After(leftoverPoll)
	}
	if exit, exited := errors.AsType[*exec.ExitError](err); exited {
		return cmdline.WithExitCode(exit.ExitCode(), err)
	}
	return err
}

// start starts the command. The channel gets the result of its end.
func (j *job) start() (<-chan error, error) {
	cmd := j.session.cmd
	command := exec.Command(j.command[0], j.command[1:]...)
	command.Env = append(os.Environ(), j.environment...) // the last value counts
	command.Stdout, command.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
	if j.stdin {
		command.Stdin = cmd.InOrStdin()
	}
	// A command that must stop with the lease also stops if this process is killed, and so can no longer renew it.
	ended, err := child.Start(command, j.stopWhenLost)
	j.child = command.Process
	return ended, err
}

// passOn sends a signal that this process has got to the command alone, so that a server can tell its workers in its
// own order. It reports whether the signal is one to pass on.
func (j *job) passOn(sig os.Signal) bool {
	// The command has got a terminal's Ctrl-C itself, and many programs take a second one for an order to abort.
	typed := (sig == os.Interrupt || sig == syscall.SIGQUIT) && inForeground()
	if typed || !terminal.IsHoldfast(j.session.cmd) {
		return false
	}
	if sig == syscall.SIGTERM && j.beforeTerm != nil {
		j.beforeTerm()
	}
	if j.child == nil {
		return true
	}
	j.family.find(j.child) // while its descendants still have it as their parent
	if sig == syscall.SIGTERM {
		j.signal(j.child, syscall.SIGTERM)
	} else if err := j.child.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		cmdline.Warn(j.session.cmd, "the command could not be sent the signal %q: %v.", sig, err)
	}
	return true
}

// stopLeftovers is for a loss that was noticed only after the command had ended.
func (j *job) stopLeftovers() {
	if j.stopWhenLost {
		j.signalAll(syscall.SIGTERM)
	}
}

// signalAll signals the processes of the job, and returns how many it can signal. Each gets SIGTERM only once.
func (j *job) signalAll(sig syscall.Signal) (running int) {
	for _, pid := range j.family.find(j.child) {
		process, err := os.FindProcess(pid)
		if err != nil {
			continue
		}
		if sig != syscall.SIGTERM || !j.terminated[pid] {
			j.signal(process, sig)
		}
		// A process of another user cannot be stopped, and the wait for it might never end.
		if process.Signal(syscall.Signal(0)) == nil {
			running++
		}
		_ = process.Release()
	}
	return running
}

func (j *job) signal(process *os.Process, sig syscall.Signal) {
	err := process.Signal(sig)
	if err != nil && !errors.Is(err, os.ErrProcessDone) && !j.terminated[process.Pid] {
		cmdline.Warn(j.session.cmd, "the process %d could not be stopped: %v.", process.Pid, err)
	}
	j.terminated[process.Pid] = true
}
