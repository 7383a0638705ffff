package guard

import (
	"os"

	"github.com/prometheus/procfs"
)

// An identity names a process. The id alone is used again.
type identity struct {
	pid     int
	started uint64
}

// A process is a descendant of the guard.
type process struct {
	identity
	parent, group, session int
	isChild                bool // the guard is its parent
}

// descendants returns the processes of the job that still run, parents before their children.
func descendants() (found []process) {
	self := os.Getpid()
	all, _ := procfs.AllProcs()
	children, zombies := map[int][]process{}, map[int]bool{}
	for _, p := range all {
		stat, err := p.Stat()
		if err != nil {
			continue // it has ended
		}
		zombies[p.PID] = stat.State == "Z" && stat.NumThreads <= 1 // the state is that of the first thread
		children[stat.PPID] = append(children[stat.PPID],
			process{identity{p.PID, stat.Starttime}, stat.PPID, stat.PGRP, stat.Session, stat.PPID == self})
	}
	for queue := children[self]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if queue = append(queue, children[p.pid]...); !zombies[p.pid] {
			found = append(found, p)
		}
	}
	return found
}

// members returns the descendants that belong to the job, and how many daemons it has disowned.
func (g *guard) members() (members []process, daemons int) {
	if !g.disowned {
		return descendants(), 0
	}
	isMember := map[int]bool{}
	for _, p := range descendants() {
		if !g.sessions[p.session] && !isMember[p.parent] {
			daemons++
			continue
		}
		// A step such as su gives its child a new session. That stays the job's, also if su ends first.
		isMember[p.pid], g.sessions[p.session] = true, true
		members = append(members, p)
	}
	return members, daemons
}

// isPaused reports whether a signal or a debugger has stopped a process.
func isPaused(pid int) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	stat, _ := p.Stat() // a process that has ended has no state
	return stat.State == "T" || stat.State == "t"
}
