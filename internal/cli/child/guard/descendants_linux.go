package guard

import (
	"bytes"
	"os"
	"strconv"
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
	zombie, paused         bool
}

// readProcess reads /proc/PID/stat, as proc_pid_stat(5) describes it. found is false if the process has ended.
func readProcess(pid int) (p process, found bool) {
	const state, parent, group, session, threads, started = 0, 1, 2, 3, 17, 19 // among the fields after the name
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // the name may have any characters
	if len(fields) <= started {
		return p, false
	}
	number := func(field int) uint64 {
		n, _ := strconv.ParseUint(string(fields[field]), 10, 64) // a process that is being removed has -1 as its group
		return n
	}
	letter := fields[state][0]
	return process{
		identity: identity{pid, number(started)},
		parent:   int(number(parent)), group: int(number(group)), session: int(number(session)),
		zombie: letter == 'Z' && number(threads) <= 1, // the state is that of the first thread
		paused: letter == 'T' || letter == 't',
	}, true
}

// descendants returns the processes of the job that still run, parents before their children.
func descendants() (found []process) {
	self := os.Getpid()
	entries, _ := os.ReadDir("/proc")
	children := map[int][]process{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if p, found := readProcess(pid); found {
			p.isChild = p.parent == self
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for queue := children[self]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if queue = append(queue, children[p.pid]...); !p.zombie {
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
	p, _ := readProcess(pid) // one that has ended is not paused
	return p.paused
}
