package sim

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/testkit/sim/check"
)

// The times of a lasting fault (Z5), for an election timeout of one second.
const (
	lastingTime   = 8 * time.Second
	noticeWithin  = 1600 * time.Millisecond // the member that is hit turns clients away
	progressAfter = 3 * time.Second
	writeWithin   = 2 * time.Second
)

// lastingFault is a fault of one member or link that consensus survives.
type lastingFault struct {
	text   string
	leader bool // it hits the leader; otherwise a follower
	// finds is what the member that is hit must find. With None it must serve, but may turn clients away for a moment.
	finds health.Fault
	begin func(w *World, hit *host)
}

var lastingFaults = func() (all []lastingFault) {
	cut := func(sends, receives bool) func(*World, *host) {
		return func(w *World, hit *host) {
			for _, other := range w.hosts {
				if other != hit && sends {
					w.net.cutLink(hit, other, false)
				}
				if other != hit && receives {
					w.net.cutLink(other, hit, false)
				}
			}
		}
	}
	for _, f := range []lastingFault{
		{text: "the log of the %s stalls", finds: health.LogStalled, begin: func(_ *World, hit *host) { hit.disk.change(diskFault{hangs: true, only: "/log/"}) }},
		{text: "the applier of the %s stalls", finds: health.ApplierStalled, begin: func(_ *World, hit *host) { hit.stall(true) }},
		{text: "the %s is cut off", finds: health.CutOff, begin: cut(true, true)},
		{text: "the %s cannot send", finds: health.CutOff, begin: cut(true, false)},
		{text: "the %s cannot receive", finds: health.CutOff, begin: cut(false, true)},
	} {
		all = append(all, lastingFault{fmt.Sprintf(f.text, "leader"), true, f.finds, f.begin}, lastingFault{fmt.Sprintf(f.text, "follower"), false, f.finds, f.begin})
	}
	return append(all, lastingFault{text: "the link between the leader and a follower is cut", begin: func(w *World, hit *host) {
		w.net.cutLink(hit, w.leader(), false)
		w.net.cutLink(w.leader(), hit, false)
	}})
}()

func (h *host) health() health.State {
	if !h.life.listens() {
		return health.State{}
	}
	state, _ := h.life.handler().Health()
	return state
}

// endure lets a fault last in a cluster without other faults, and judges progress meanwhile (Z5). Then it ends the
// fault, and waits until all members are healthy. Clients must be writing.
func (w *World) endure(f lastingFault) {
	w.Sleep(3 * time.Second) // priorities have moved leadership by then
	hit := w.leader()
	if hit == nil {
		w.wrong("a cluster without faults has no leader: %s", w.describeHosts())
		return
	}
	if !f.leader {
		hit = w.hosts[(hit.number+1)%len(w.hosts)]
	}
	w.count("lasting faults")
	w.event(faultBegins, hit.id, 0, f.text)
	began, problems := w.now(), len(w.problem)
	f.begin(w, hit)
	var noticed time.Duration
	misjudged := func() bool {
		for _, h := range w.hosts {
			switch state := h.health(); {
			case h != hit && state.TurnsAway:
				w.wrong("%s: %s turns clients away, because %s", f.text, h.name, state.Reason())
			case h == hit && state.TurnsAway && noticed == 0:
				noticed = w.now() - began
			}
		}
		return len(w.problem) > problems
	}
	w.Until(progressAfter, misjudged)
	if f.finds != health.None && (noticed == 0 || noticed > noticeWithin) {
		w.wrong("%s: %s has not turned clients away within %v, but after %v", f.text, hit.name, noticeWithin, noticed)
	}
	term, unanswered := w.hosts[(hit.number+1)%len(w.hosts)].seen.applied.Term, 0
	for round := 0; w.now() < began+lastingTime && len(w.problem) == problems; round++ {
		if state := hit.health(); state.Fault != f.finds {
			w.wrong("%s: %s has the state %+v", f.text, hit.name, state)
		}
		for i, h := range w.hosts {
			if h.health().TurnsAway {
				continue
			}
			unanswered++
			w.Ask(h, 2_000_000+round*len(w.hosts)+i, &check.Operation{Put: &check.Put{Key: "progress", Value: fmt.Sprint(round, h.name)}}, func(op *check.Operation) {
				if unanswered--; op.Outcome != check.Done || op.Return.At-op.Call.At > writeWithin {
					w.wrong("%s: a write at %s has ended after %v: %v %s", f.text, h.name, op.Return.At-op.Call.At, op.Outcome, op.Error)
				}
			})
		}
		w.Until(250*time.Millisecond, misjudged)
	}
	if !w.Until(writeWithin, func() bool { return unanswered == 0 }) {
		w.wrong("%s: %d writes have no answer: %s", f.text, unanswered, w.describeHosts())
	}
	// A successor may pass leadership on to a higher priority. Nothing else moves it.
	if l := w.leader(); l == nil || l == hit && f.finds != health.None || l.seen.applied.Term > term+1 {
		w.wrong("%s: leadership has not settled since term %d: %s", f.text, term, w.describeHosts())
	}
	w.event(faultEnds, hit.id, 0, f.text)
	w.restoreLinks()
	hit.stall(false)
	hit.disk.change(diskFault{})
	if !w.Until(10*time.Second, func() bool {
		return !slices.ContainsFunc(w.hosts, func(h *host) bool { return h.health() != health.State{} })
	}) {
		w.wrong("%s: %s is not healthy again: %+v", f.text, hit.name, hit.health())
	}
}
