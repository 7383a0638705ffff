package child

import (
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A Process is a job that has started.
type Process struct {
	job       Job
	processes processes
	witness   *witness // nil if there is none
	mu        struct {
		sync.Mutex
		kill *time.Timer // nil before Stop
	}
}

// processes are the running processes of a job. No method but close waits for them.
type processes interface {
	// signal sends a signal to the command, or after its end to the processes whose parent has ended. If shared is
	// true, our process group has got the signal, and those that have got it too are left out.
	signal(sig syscall.Signal, shared bool)
	// stop sends SIGTERM or SIGKILL to all, and to those that appear later. None gets a second SIGTERM.
	stop(sig syscall.Signal)
	// disownDaemons makes all methods leave out the orphans that are in another session, and their descendants.
	disownDaemons()
	// setDeadline and wasOverdue are as in Process.
	setDeadline(deadline time.Time)
	wasOverdue() bool
	// isFatal reports whether a signal is known to end the command, which neither catches nor ignores it.
	isFatal(sig syscall.Signal) bool
	// events returns a channel for the end of the command, and one that is closed after that when no process is left.
	events() (ended <-chan ending, empty <-chan struct{})
	// close lets go of the processes that still run, and waits until the output has been copied.
	close()
}

// An ending is the end of a command.
type ending struct {
	err       error
	leftovers bool // other processes of the job still run
}

// Start starts a job. The error for a command that has not run is a *StartError. After success, call Wait and Close.
func Start(job Job) (*Process, error) {
	ReapOrphans()
	if job.Warn == nil {
		job.Warn = func(string, ...any) {}
	}
	path, args, err := job.program()
	if err != nil {
		return nil, err
	}
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(job.Unset, name)
	})
	env = append(env, job.Env...) // the last value counts

	p, start := &Process{job: job}, startAlone
	if job.Tied || job.Service || job.Signals != nil {
		start = startGuarded
	}
	if job.Signals != nil || job.Grace > 0 {
		p.witness = startWitness()
	}
	if p.processes, err = start(job, path, args, env); err != nil {
		p.witness.close()
		return nil, job.startError(err)
	}
	return p, nil
}

// Stop sends SIGTERM to all processes of the job, and SIGKILL at the deadline. It does not wait. Only the first call
// counts.
func (p *Process) Stop(deadline time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.kill == nil {
		p.processes.stop(syscall.SIGTERM)
		p.mu.kill = time.AfterFunc(time.Until(deadline), func() { p.processes.stop(syscall.SIGKILL) })
	}
}

// SetDeadline replaces the job's Deadline.
func (p *Process) SetDeadline(deadline time.Time) { p.processes.setDeadline(deadline) }

// WasOverdue reports, after Wait, whether the job was killed at its deadline.
func (p *Process) WasOverdue() bool { return p.processes.wasOverdue() }

func (p *Process) isStopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.kill != nil
}

// Close ends the supervision. After Stop, it first waits for the processes of the job. Otherwise they live on.
func (p *Process) Close() {
	if p.isStopped() {
		_, empty := p.processes.events()
		<-empty
		p.mu.kill.Stop() // nobody writes the field once it is set
	}
	p.witness.close()
	p.processes.close()
}

// Wait passes signals on until the job has ended. It returns the result of the command: nil, an *ExitError, or a
// failure of the supervision.
func (p *Process) Wait() error {
	w := &waiter{Process: p, due: make(chan syscall.Signal, 1)}
	ended, empty := p.processes.events()
	var settled <-chan time.Time
	var gone <-chan struct{}
	for {
		select {
		case sig := <-p.job.Signals:
			w.receive(sig.(syscall.Signal))
		case sig := <-w.due:
			w.held = 0
			w.passOn(sig, false)
		case end := <-ended:
			if w.end, gone = &end, empty; !end.leftovers {
				return end.err
			}
			// A signal to the whole group can end the command before it has arrived here.
			settled = time.After(signalSpread)
		case <-settled:
			if !w.awaitsLeftovers() {
				return w.end.err
			}
		case <-gone:
			return w.end.err
		}
	}
}

// A waiter is the state of Wait.
type waiter struct {
	*Process
	end        *ending             // nil while the command runs
	held       syscall.Signal      // the signal that waits for BeforeStop, or 0
	due        chan syscall.Signal // gets that signal afterwards
	signalled  bool                // the command has got a signal
	terminated bool                // it was one that asks the whole job to end
}

// receive handles a signal that this process has got.
func (w *waiter) receive(sig syscall.Signal) {
	if sig == w.held {
		return // the command is about to get it, and many servers take a second one for an order to abort
	}
	shared := w.witness.hasSeen(sig)
	asksToStop := sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGQUIT
	switch {
	case w.job.BeforeStop == nil || w.held != 0 || !asksToStop && !w.processes.isFatal(sig):
		w.passOn(sig, shared)
	case shared:
		go w.job.BeforeStop(sig, true)
		w.passOn(sig, true)
	default:
		w.held = sig
		go func() {
			w.job.BeforeStop(sig, false)
			w.due <- sig
		}()
	}
}

// passOn sends a signal to the command alone, so that a server can tell its workers in its own order.
func (w *waiter) passOn(sig syscall.Signal, shared bool) {
	// A shell makes its background processes ignore SIGINT, so that Ctrl-C alone would not end what it has left.
	interrupted := sig == syscall.SIGINT && w.end != nil
	if !interrupted {
		w.processes.signal(sig, shared)
	}
	w.signalled, w.terminated = true, w.terminated || sig == syscall.SIGTERM || interrupted
	if w.terminated && w.end != nil {
		w.processes.stop(syscall.SIGTERM)
	}
}

// awaitsLeftovers decides on the processes that the command has left, and reports whether the job goes on.
func (w *waiter) awaitsLeftovers() bool {
	switch {
	case w.isStopped():
	// Other signals than SIGTERM can mean a reload. They have stopped the job if they have ended the command.
	case w.terminated || w.signalled && SignalOf(w.end.err) != 0:
		// Daemons are stopped too. Once its script has ended, a step under setsid looks just like one.
		w.processes.stop(syscall.SIGTERM) // whoever has sent the signal decides how long they may take
	case !w.job.Service && w.job.StopsSteps && SignalOf(w.end.err) != 0:
		w.processes.disownDaemons()
		w.processes.stop(syscall.SIGTERM)
	case !w.job.Service:
		return false
	case w.end.err != nil:
		if w.Stop(time.Now().Add(w.job.Grace)); w.job.OnFailure != nil {
			w.job.OnFailure()
		}
	}
	return true
}
