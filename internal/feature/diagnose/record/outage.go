package record

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/event"
)

// No member can tell a lost quorum from being cut off. Their records together can: the cluster was down while all
// members were cut off or did not run.

// outageMillis is how long before an outage its first signs may be recorded.
const outageMillis = intervalMillis + handoverMillis

// An absence is a time in which a member had no quorum.
type absence struct {
	from, until int64
	cause       *recorded // nil if it has begun before the events at hand
	started     int64     // when the member has started again, or 0
}

func (a absence) cutOff() bool { return event.Kind(a.cause.GetKind()) == event.Unhealthy }

// forever ends an absence that is not over.
const forever = math.MaxInt64

// absencesOf returns the absences of each member. One that starts is back when it has a leader.
func absencesOf(events []*recorded) map[string][]absence {
	all := map[string][]absence{}
	cutOff := health.State{Fault: health.CutOff}.Reason()
	for _, e := range events {
		list, kind := all[e.Member], event.Kind(e.Kind)
		open := slices.IndexFunc(list, func(a absence) bool { return a.until == forever })
		switch {
		case kind == event.Paused: // its timer was due up to a second after the pause began
			list = append(list, absence{from: e.Time - e.Amount - time.Second.Milliseconds(), until: e.Time, cause: e})
		case open >= 0 && (kind == event.Healthy || kind == event.Elected || kind == event.LeaderSeen):
			list[open].until = e.Time
		case open >= 0 && kind == event.Started:
			list[open].started = cmp.Or(list[open].started, e.Time)
		case open >= 0:
		case endsRun(kind), kind == event.Unhealthy && strings.HasSuffix(e.Text, cutOff):
			list = append(list, absence{from: e.Time, until: forever, cause: e})
		case kind == event.Started && len(list) == 0:
			list = append(list, absence{until: forever})
		}
		all[e.Member] = list
	}
	return all
}

// findOutages returns an event for each time without a quorum, and marks the events that it tells. events are in order,
// and come from so many members. silent more could not be asked.
func findOutages(events []*recorded, absences map[string][]absence, members, silent int) (outages []*recorded) {
	if len(absences) < members {
		return nil // a member without events has had a quorum all the time
	}
	var starts []int64
	for _, a := range slices.Concat(slices.Collect(maps.Values(absences))...) {
		starts = append(starts, a.from)
	}
	slices.Sort(starts)
	for _, start := range starts {
		if len(outages) > 0 && start <= outages[len(outages)-1].Until {
			continue
		}
		var current []absence
		for _, name := range slices.Sorted(maps.Keys(absences)) {
			covers := func(a absence) bool { return a.from <= start && start < a.until }
			if i := slices.IndexFunc(absences[name], covers); i >= 0 {
				current = append(current, absences[name][i])
			}
		}
		if len(current) == len(absences) && (slices.ContainsFunc(current, absence.cutOff) || allDown(current, silent)) {
			outages = append(outages, describeOutage(start, current, silent))
			markOutage(events, outages[len(outages)-1])
		}
	}
	return outages
}

// allDown reports whether these absences are the ends of the runs of most members, as after a power cut. An absence
// without a cause may be the time before a member has joined. The lines of a sole member need no summary, and it is no
// incident if an operator has stopped all members.
func allDown(absences []absence, silent int) bool {
	end, planned := int64(forever), true
	for _, a := range absences {
		if !endsRun(event.Kind(a.cause.GetKind())) {
			return false
		}
		end, planned = min(end, a.until), planned && event.Kind(a.cause.Kind) == event.Stopped
	}
	// A crash may be dated too early. So if one member has found a leader before any other had started again, the
	// others still ran.
	started := 0
	for _, a := range absences {
		if end == forever || a.started != 0 && a.started <= end {
			started++
		}
	}
	return !planned && started > 1 && len(absences) > silent
}

// markLostLinks marks the loss and the return of a link while one of its ends was absent or in a restart loop, because
// that member's line tells them. A loss that has lasted longer is another fault.
func markLostLinks(events []*recorded, absences map[string][]absence) {
	loops := map[string][]absence{}
	for _, e := range events {
		if event.Kind(e.Kind) == event.Restarts {
			loops[e.Member] = append(loops[e.Member], absence{from: e.Time, until: e.Until, cause: e})
		}
	}
	explained := func(lost *recorded, until int64) bool {
		covers := func(a absence) bool {
			return a.cause != nil && a.from-handoverMillis <= lost.Time && until-handoverMillis <= a.until
		}
		return slices.ContainsFunc(slices.Concat(
			absences[lost.Member], absences[lost.Peer], loops[lost.Member], loops[lost.Peer]), covers)
	}
	open := map[[2]string]*recorded{}
	for _, e := range events {
		ends := [2]string{e.Member, e.Peer}
		switch lost := open[ends]; event.Kind(e.Kind) {
		case event.LinkLost:
			open[ends] = e
		case event.LinkRestored:
			if delete(open, ends); lost != nil && explained(lost, e.Time) {
				lost.Merged, e.Merged = true, true
			}
		default:
		}
	}
	for _, lost := range open {
		lost.Merged = explained(lost, forever)
	}
}

// describeOutage returns the event of an outage, in which each member that has answered has one of these absences.
func describeOutage(start int64, absences []absence, silent int) *recorded {
	e := &recorded{Time: start, Until: forever, Kind: string(event.Outage), Subject: "outage"}
	var causes []string
	unexplained := 0
	for _, a := range absences {
		e.Until = min(e.Until, a.until)
		switch {
		case a.cutOff():
			e.Member = cmp.Or(e.Member, a.cause.Member)
		case a.cause == nil:
			unexplained++
		default: // an error may name clients or keys, and has its own line
			what, _, _ := strings.Cut(a.cause.Text, ": ")
			causes = append(causes, what)
		}
	}
	if unexplained == 1 {
		causes = append(causes, "a member was down")
	} else if unexplained > 1 {
		causes = append(causes, fmt.Sprint(unexplained, " members were down"))
	}
	if e.Member == "" { // all were down
		e.Member = absences[0].cause.Member
	}
	e.Cause = cmp.Or(strings.Join(causes, ", and "), "its members did not reach each other")
	e.Text = "the cluster was down without a quorum"
	if e.Until == forever {
		e.Until, e.Text = max(time.Now().UnixMilli(), start+1), e.Text+", with no end on record"
	} else {
		e.Text += " for " + lengthOf(start, e.Until)
	}
	if len(absences) < max(silent, 2) {
		e.Advice = "or else only " + e.Member + " was cut off: too few members could be asked to tell"
	}
	return e
}

// markOutage marks the events that the line of an outage makes needless.
func markOutage(events []*recorded, outage *recorded) {
	for _, e := range events {
		switch event.Kind(e.Kind) {
		case event.Stopped, event.Crashed, event.Paused:
			what, _, _ := strings.Cut(e.Text, ": ")
			if !strings.Contains(outage.Cause, what) || e.Time > outage.Until+time.Second.Milliseconds() {
				continue
			}
		case event.Started:
			if e.Time < outage.Time {
				continue
			}
		case event.LinkLost, event.LinkRestored, event.Unhealthy, event.Healthy,
			event.Elected, event.LeaderSeen, event.Handover, event.Slow:
		default:
			continue
		}
		e.Merged = e.Merged || e.Time >= outage.Time-outageMillis && e.Time <= outage.Until+handoverMillis
	}
}
