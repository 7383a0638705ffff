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
	// These signals would end this process, and leave the command running without the lock.
	discarded := make(chan os.Signal, 1)
	defer signal.Stop(discarded)
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE} {
		if !signal.Ignored(sig) { // under nohup, the command must inherit that the signal is ignored
			signal.Notify(discarded, sig)
		}
	}
	ended, err := j.start()
	if err != nil {
		return err
	}
	if j.afterStart != nil {
		j.afterStart()
	}
	var kill, poll <-chan time.Time
	stopping, how := false, syscall.SIGTERM
	for {
		select {
		case sig := <-s.signals:
			// A terminal sends its signals to the command too, so those are not passed on.
			if sig == syscall.SIGTERM && terminal.IsHoldfast(s.cmd) {
				stopping = true
				j.passOnTerm()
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

// passOnTerm sends SIGTERM to the command alone, so that a server can stop its workers in its own order.
func (j *job) passOnTerm() {
	if j.beforeTerm != nil {
		j.beforeTerm()
	}
	if j.child != nil {
		j.family.find(j.child) // while its descendants still have it as their parent
		j.signal(j.child, syscall.SIGTERM)
	}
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
