package launch

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// stopTimeout is the time limit for the end of a process after a signal. It allows for a busy
// machine.
const stopTimeout = time.Minute

// ErrStillRan is the error of End for a process that a signal has not ended in time.
var ErrStillRan = errors.New("it still ran a minute after the signal, and was killed")

// Process is one run of a program. Any goroutine may call its methods.
type Process struct {
	// Cmd is the command that was started. Its ProcessState is set when Done is closed.
	Cmd *exec.Cmd

	done chan struct{}
	err  error // set before done is closed
}

// Start starts cmd. If cmd has no environment, it gets Environment.
func Start(cmd *exec.Cmd) (*Process, error) { return start(cmd, nil, nil) }

// start starts cmd in a network and behind a filter. Both may be nil.
func start(cmd *exec.Cmd, network *Network, filter *callFilter) (*Process, error) {
	if cmd.Env == nil {
		cmd.Env = Environment()
	}
	Tie(cmd)
	p := &Process{Cmd: cmd, done: make(chan struct{})}
	started := make(chan error, 2)
	go func() {
		defer close(p.done)
		started <- network.Do(func() error {
			// The end of this thread would kill the process, so no other goroutine may have it meanwhile.
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			if filter != nil {
				if err := filter.install(p.done); err != nil {
					return err
				}
			}
			if err := cmd.Start(); err != nil {
				return err
			}
			started <- nil
			p.err = cmd.Wait()
			return nil
		})
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// StartLogged is like Start, and appends the output of the process to a file.
func StartLogged(cmd *exec.Cmd, log string) (*Process, error) {
	file, err := openLog(log)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	cmd.Stdout, cmd.Stderr = file, file
	return Start(cmd)
}

func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// Done returns a channel that is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not ended yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits until the process has ended, and returns its exit error. This is nil for exit code 0.
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// Signal sends a signal, and does not wait for its effect.
func (p *Process) Signal(signal syscall.Signal) error { return p.Cmd.Process.Signal(signal) }

// Kill ends the process with SIGKILL, unless it has ended already, and waits for that.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL) // it fails only if the process has ended already
	<-p.done
}

// End sends a signal and waits until the process has ended. If this takes too long, End kills it. It
// returns the exit error, or nil after SIGKILL.
func (p *Process) End(signal syscall.Signal) error {
	if signal == syscall.SIGKILL {
		p.Kill()
		return nil
	}
	_ = p.Signal(signal) // it fails only if the process has ended already
	select {
	case <-p.done:
		return p.err
	case <-time.After(stopTimeout):
		p.Kill()
		return ErrStillRan
	}
}

// Close ends a process that is no longer needed. It kills the process, unless coverage is measured:
// a killed process writes no counters.
func (p *Process) Close() {
	if os.Getenv("TEST_COVERAGE") == "" {
		p.Kill()
		return
	}
	_ = p.Signal(syscall.SIGCONT)
	_ = p.End(syscall.SIGTERM)
}

// Environment returns this process's environment without settings of Holdfast and etcd.
func Environment() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return strings.HasPrefix(entry, "HOLDFAST") || strings.HasPrefix(entry, "ETCD")
	})
}
