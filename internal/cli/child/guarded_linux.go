package child

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/cli/child/guard"
)

// errGuardGone is the result of a job whose guard has ended too early.
var errGuardGone = errors.New("the process " + guard.Name + ", which supervises the command, was killed")

// guarded is a job that runs below a guard.
type guarded struct {
	job     Job
	guard   *exec.Cmd
	socket  *os.File
	reports *gob.Decoder
	command int // its process id
	ended   chan ending
	empty   chan struct{}
	overdue atomic.Bool
	mu      struct {
		sync.Mutex
		orders *gob.Encoder
	}
}

// inherited returns the files from number 3 on that this process has inherited, up to the first gap. The guard's socket
// takes that gap, so that it replaces no file that the caller has opened for the command.
var inherited = sync.OnceValue(func() (files []*os.File) {
	for fd := uintptr(3); ; fd++ {
		if flags, err := unix.FcntlInt(fd, unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
			return files
		}
		files = append(files, os.NewFile(fd, "inherited"))
	}
})

func startGuarded(job Job, path string, args, env []string) (processes, error) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return startAlone(job, path, args, env) // /proc is missing, or has the numbers of another namespace
	}
	g, err := startGuard(job)
	if err != nil {
		return nil, fmt.Errorf("start %s: %s", guard.Name, err.Error()) // not wrapped: the command's file is not meant
	}
	err = job.execute(path, args, func(path string, args []string) error {
		command := guard.Command{Path: path, Args: args, Env: env, Tied: job.Tied, Service: job.Service}
		g.send(guard.Order{Start: &command, Deadline: byWallClock(job.Deadline)})
		var r guard.Report
		if g.reports.Decode(&r) != nil {
			return errGuardGone
		}
		if g.command = r.Started; r.Errno != 0 {
			return &fs.PathError{Op: "fork/exec", Path: path, Err: r.Errno}
		}
		return nil
	})
	if err != nil {
		g.close()
		return nil, err
	}
	go g.listen()
	return g, nil
}

func startGuard(job Job) (*guarded, error) {
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	// That path also works after an upgrade has replaced the program's file.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{guard.Name, strconv.Itoa(3 + len(inherited()))},
		Env: append(os.Environ(), "GOMAXPROCS=1"), ExtraFiles: append(slices.Clone(inherited()), theirs),
		Stdin: job.Stdin, Stdout: job.Stdout, Stderr: job.Stderr, WaitDelay: copyDelay}
	if err := startCommand(cmd, false); err != nil {
		_ = ours.Close()
		return nil, err
	}
	g := &guarded{job: job, guard: cmd, socket: ours, reports: gob.NewDecoder(ours),
		ended: make(chan ending, 1), empty: make(chan struct{})}
	g.mu.orders = gob.NewEncoder(ours)
	return g, nil
}

// listen reads the guard's reports until the job has no process left.
func (g *guarded) listen() {
	defer close(g.empty)
	for ended := false; ; {
		var r guard.Report
		switch err := g.reports.Decode(&r); {
		case err != nil && !ended:
			g.ended <- ending{err: errGuardGone}
			return
		case err != nil || r.Empty:
			return
		case r.Ended:
			ended = true
			g.ended <- ending{err: g.job.result(r.Status), leftovers: r.Leftovers}
		case r.Overdue:
			g.overdue.Store(true)
		default:
			g.job.Warn("%s", r.Warning)
		}
	}
}

func (g *guarded) send(order guard.Order) {
	g.mu.Lock()
	defer g.mu.Unlock()
	_ = g.mu.orders.Encode(order) // if the guard is gone, the next read says so
}

func (g *guarded) signal(sig syscall.Signal, shared bool) {
	g.send(guard.Order{Signal: sig, Shared: shared})
}

func (g *guarded) stop(sig syscall.Signal) { g.send(guard.Order{Stop: sig}) }

func (g *guarded) disownDaemons() { g.send(guard.Order{Disown: true}) }

func (g *guarded) setDeadline(deadline time.Time) {
	g.send(guard.Order{Deadline: byWallClock(deadline)})
}

func (g *guarded) wasOverdue() bool { return g.overdue.Load() }

// byWallClock prepares a time for another process, which does not get its monotonic reading. The wall clock may have
// been set since the time was taken.
func byWallClock(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	now := time.Now()
	return now.Add(t.Sub(now))
}

func (g *guarded) isFatal(sig syscall.Signal) bool {
	return isFatal(os.DirFS("/proc/"+strconv.Itoa(g.command)), sig)
}

func (g *guarded) events() (<-chan ending, <-chan struct{}) { return g.ended, g.empty }

func (g *guarded) close() {
	g.send(guard.Order{Leave: true})
	_ = waitCommand(g.guard) // its reports have said all
	_ = g.socket.Close()
}
