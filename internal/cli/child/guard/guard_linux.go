package guard

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// poll is how often a job that is being stopped is searched for processes that still run.
	poll = 100 * time.Millisecond
	// recent is for how long a signal that the guard has got can be the one that an order means.
	recent = 2 * time.Second
)

// init runs on the first thread, which never ends. The command's Pdeathsig needs that.
func init() {
	if len(os.Args) != 2 || os.Args[0] != Name {
		return
	}
	if fd, err := strconv.Atoi(os.Args[1]); err == nil {
		syscall.CloseOnExec(fd)
		run(os.NewFile(uintptr(fd), "socket"))
		syscall.Exit(0) // os.Exit would wait a second in a build with the race detector
	}
}

// A guard is the state of the process. Only run's goroutine uses it.
type guard struct {
	reports    *gob.Encoder
	group      int // the process group in which the command has begun
	tied       bool
	service    bool
	exited     bool                    // the command has ended by itself, and not by a signal
	command    int                     // its process id while it runs, otherwise 0
	empty      bool                    // no process is left to wait for
	sessions   map[int]bool            // those of the job
	disowned   bool                    // processes in other sessions are left alone
	foundNone  bool                    // the last sweep has found no process to wait for
	overdue    <-chan time.Time        // fires at the deadline; nil without one
	stopping   syscall.Signal          // 0, SIGTERM or SIGKILL
	terminated map[identity]bool       // the processes that have got SIGTERM, or have refused a signal
	heard      map[os.Signal]time.Time // when the guard itself has last got a signal
}

func run(socket *os.File) {
	_ = os.WriteFile("/proc/self/comm", []byte(Name), 0) // otherwise it is "exe"
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	signals, children := make(chan os.Signal, 8), make(chan os.Signal, 1)
	signal.Notify(children, unix.SIGCHLD)
	for _, sig := range []os.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2} {
		if !signal.Ignored(sig) { // under nohup, the command must inherit that the signal is ignored
			signal.Notify(signals, sig)
		}
	}
	session, _ := unix.Getsid(0) // it cannot fail for this process
	g := &guard{reports: gob.NewEncoder(socket), group: unix.Getpgrp(), empty: true,
		sessions:   map[int]bool{session: true},
		terminated: map[identity]bool{}, heard: map[os.Signal]time.Time{}}
	for orders := readOrders(socket); orders != nil || g.tied && !g.empty; {
		var again <-chan time.Time
		if g.isSweeping() {
			again = time.After(poll)
		}
		select {
		case sig := <-signals:
			g.heard[sig] = time.Now()
		case <-children:
		case <-again:
		case <-g.overdue:
			g.enforceDeadline()
		case order, open := <-orders:
			switch {
			case !open: // Holdfast has died
				if orders = nil; g.tied {
					g.stop(unix.SIGKILL)
				}
			case order.Leave:
				return
			case order.Start != nil:
				g.start(order.Start)
				g.setDeadline(order.Deadline)
			case order.Disown:
				g.disowned = true
			case order.Stop != 0:
				g.stop(order.Stop)
			case order.Signal != 0:
				g.signal(order.Signal, order.Shared)
			default:
				g.setDeadline(order.Deadline)
			}
		}
		if g.reap(); g.isSweeping() {
			g.sweep(false)
		}
	}
}

func readOrders(socket *os.File) <-chan Order {
	orders := make(chan Order)
	go func() {
		defer close(orders)
		for decoder := gob.NewDecoder(socket); ; {
			var order Order
			if decoder.Decode(&order) != nil {
				return
			}
			orders <- order
		}
	}()
	return orders
}

func (g *guard) report(r Report) { _ = g.reports.Encode(r) } // if Holdfast has died, the orders end too

func (g *guard) start(c *Command) {
	cmd := &exec.Cmd{Path: c.Path, Args: c.Args, Env: c.Env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	if c.Tied {
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL} // for the case that the guard is killed
	}
	if err := cmd.Start(); err != nil {
		errno, ok := errors.AsType[syscall.Errno](err)
		if !ok {
			errno = unix.EINVAL
		}
		g.report(Report{Errno: errno})
		return
	}
	// The guard leaves the group, so that it survives a SIGKILL for that, and can kill those that have left it too.
	_, _ = unix.Setsid()
	g.command, g.tied, g.service, g.empty = cmd.Process.Pid, c.Tied, c.Service, false
	g.sessions[g.command] = true // for the case that the command begins a session
	g.report(Report{Started: g.command})
}

func (g *guard) setDeadline(deadline time.Time) {
	g.overdue = nil
	if !deadline.IsZero() {
		g.overdue = time.After(time.Until(deadline))
	}
}

// enforceDeadline kills the job if Holdfast is paused. Otherwise Holdfast does that itself, and it knows better: if the
// guard was held up, a later deadline waits among the orders.
func (g *guard) enforceDeadline() {
	g.reap()
	switch {
	case g.empty, g.exited && !g.service && g.stopping == 0: // the job was in time, and what it has left lives on
	case !isPaused(os.Getppid()):
		g.overdue = time.After(poll)
	default:
		g.report(Report{Overdue: true})
		g.stop(unix.SIGKILL)
	}
}

// reap collects the children that have ended.
func (g *guard) reap() {
	end := Report{}
	for !g.empty {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, unix.WNOHANG|unix.WALL, nil)
		if pid > 0 {
			if pid == g.command {
				g.command, g.exited, end = 0, status.Exited(), Report{Ended: true, Status: status}
			}
			continue
		}
		// A process without children has no descendants either, because it inherits their orphans.
		childless := errors.Is(err, unix.ECHILD)
		if end.Leftovers = !childless; end.Ended {
			g.report(end)
		}
		if childless {
			g.finish()
		}
		return
	}
}

func (g *guard) finish() {
	g.empty = true
	g.report(Report{Empty: true})
}

// signal passes a signal on.
func (g *guard) signal(sig syscall.Signal, shared bool) {
	// The guard is in no group with others, so a shared signal that it has got too was for all processes of a unit.
	everybody := shared && time.Since(g.heard[sig]) < recent
	members, _ := g.members()
	for _, p := range members {
		switch {
		case everybody || shared && p.group == g.group:
		case p.pid == g.command || g.command == 0 && p.isChild:
			g.kill(p, sig)
		default:
			continue
		}
		if sig == unix.SIGTERM {
			g.terminated[p.identity] = true
		}
	}
}

func (g *guard) stop(sig syscall.Signal) {
	if g.stopping != unix.SIGKILL && !g.empty {
		first := g.stopping == 0
		g.stopping = sig
		g.sweep(first)
	}
}

// isSweeping reports whether processes may appear that need a signal.
func (g *guard) isSweeping() bool {
	return !g.empty && (g.stopping == unix.SIGKILL || g.stopping != 0 && g.command == 0)
}

// sweep signals the processes of a job that is being stopped. After the first time, only orphans get SIGTERM: the
// other new processes are the work of one that is cleaning up.
func (g *guard) sweep(first bool) {
	members, daemons := g.members()
	running, foreign := 0, 0
	for _, p := range members {
		if g.stopping == unix.SIGKILL || (first || p.isChild) && !g.terminated[p.identity] {
			g.kill(p, g.stopping)
			g.terminated[p.identity] = true
		}
		if errors.Is(unix.Kill(p.pid, 0), unix.EPERM) {
			foreign++
		} else {
			running++
		}
	}
	// The wait for a daemon, or for a process of another user, might never end. A search can miss a process that forks
	// and ends meanwhile, so it takes two in a row. Without such processes reap decides, which misses none.
	none := running == 0 && daemons+foreign > 0 && g.command == 0
	if none && g.foundNone {
		g.finish()
	}
	g.foundNone = none
}

func (g *guard) kill(p process, sig syscall.Signal) {
	if err := unix.Kill(p.pid, sig); errors.Is(err, unix.EPERM) && !g.terminated[p.identity] {
		g.report(Report{Warning: fmt.Sprintf("the process %d could not be sent the signal %q: %v.", p.pid, sig, err)})
	}
}
