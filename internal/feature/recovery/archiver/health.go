package archiver

import (
	"cmp"
	"strings"
	"sync"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
)

// problemKind is something that can be wrong with the archive, independently of the others.
type problemKind int

const (
	problemWrite       problemKind = iota // the archive cannot be read or written
	problemRestore                        // the last state cannot be restored
	problemDrain                          // the spool cannot be moved
	problemMaintenance                    // merges, base backups, removals or restore tests fail
	problemShared                         // another cluster writes into the same place
	problemKeys                           // the key objects cannot be brought up to date
	problemKinds
)

// health is what a member reports of the archive. It has a problem while the last state is known not to be restorable.
type health struct {
	sync.Mutex
	revision ident.Revision // of the last state in the archive
	time     int64          // of that state, in nanoseconds since 1970; 0 if it is not known
	problems [problemKinds]problem
	spool    string // what is known of the spool while the archive is unreachable
}

type problem struct {
	since int64  // in nanoseconds since 1970
	text  string // empty if there is none
}

// setProblem sets the current problem of a kind, and keeps the time at which it first appeared; nil clears it.
func (a *Archiver) setProblem(kind problemKind, err error) {
	h := &a.health
	h.Lock()
	defer h.Unlock()
	p := &h.problems[kind]
	switch {
	case err == nil:
		*p = problem{}
	case p.text == "":
		*p = problem{a.Clock.Wall().UnixNano(), err.Error()}
	default:
		p.text = err.Error()
	}
	if h.problems[problemWrite].text == "" && kind == problemWrite {
		h.spool = ""
	}
	a.Metrics.failing.Set(metric.Bool(h.problems != [problemKinds]problem{}))
}

func (a *Archiver) hasProblem(kind problemKind) bool {
	a.health.Lock()
	defer a.health.Unlock()
	return a.health.problems[kind].text != ""
}

// stopWriting ends this member's writing of its timeline. It forgets the problems that only the writer can solve. The
// next writer finds them again.
func (a *Archiver) stopWriting() {
	a.timelineWriter = nil
	a.writing.Store(nil)
	for _, kind := range []problemKind{problemRestore, problemMaintenance, problemShared, problemKeys} {
		a.setProblem(kind, nil)
	}
}

// setSpoolStatus sets the text that says, during an outage, whether changes are kept in the spool.
func (a *Archiver) setSpoolStatus(text string) {
	a.health.Lock()
	defer a.health.Unlock()
	a.health.spool = text
}

// Report returns what this member knows of the archive. Any goroutine may call it.
func (a *Archiver) Report() *holdfastpb.ArchiveResponse {
	h := &a.health
	h.Lock()
	defer h.Unlock()
	r := &holdfastpb.ArchiveResponse{Place: a.Location, Writing: a.writing.Load() != nil, Revision: int64(h.revision), Time: h.time}
	var texts []string
	for kind, p := range h.problems {
		if p.text == "" {
			continue
		}
		r.FailingSince = min(cmp.Or(r.FailingSince, p.since), p.since)
		switch {
		case problemKind(kind) == problemWrite:
			texts = append(texts, p.text+h.spool)
		case problemKind(kind) == problemRestore || h.problems[problemWrite].text == "": // otherwise it has the same cause
			texts = append(texts, p.text)
		}
	}
	r.Failure = strings.Join(texts, "; ")
	if timeline := a.Timeline(); timeline != nil {
		r.Line = timeline.Folder
	}
	return r
}
