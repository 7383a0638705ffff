package record

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/shell"
)

// Each start begins a file, so a restart loop would soon displace all older events. The first keptRuns of a loop stay.
// Each later run is replaced at the next start by one event that counts them.
const (
	keptRuns  = 5
	loopPause = 10 * time.Minute // the longest time between two starts of a loop; Kubernetes waits up to five minutes
)

// routineKinds are the events that each run of a loop may have. A run with any other event stays.
var routineKinds = []event.Kind{
	event.Started, event.Stopped, event.Failed, event.Crashed, event.Restarts, event.Paused,
	event.Elected, event.LeaderSeen, event.Handover, event.LinkLost, event.LinkRestored, event.Unhealthy, event.Healthy,
	event.Quarantined, event.Diverged, event.Finding, event.Slow, event.Load, event.Watches,
	event.Errors, event.Refused, event.Throttled, event.Growth, event.Snapshot,
}

// foldLastRun returns the event that takes the place of the member's last run, and the file of that run. The event is
// nil unless the run belongs to a restart loop.
func (r *Record) foldLastRun(in folder) (_ *recorded, path string) {
	paths, _, _ := r.events.files(in)
	if len(paths) <= keptRuns {
		return nil, ""
	}
	path = paths[len(paths)-1]
	events, start := runBefore(in, path, time.Now().UnixMilli())
	unusual := func(e *recorded) bool { return !slices.Contains(routineKinds, event.Kind(e.Kind)) }
	if start == nil || slices.ContainsFunc(events, unusual) {
		return nil, ""
	}
	loop := firstOfKind(events, event.Restarts)
	if loop == nil {
		began := min(start.Time, events[0].Time) // the file may begin with the crash of the run before
		loop = &recorded{Time: began, Kind: string(event.Restarts), Member: r.name, Subject: r.name}
		for i, next := 0, start; i < keptRuns; i++ {
			var earlier []*recorded
			if earlier, next = runBefore(in, paths[len(paths)-2-i], next.Time); next == nil {
				return nil, ""
			}
			if firstOfKind(earlier, event.Restarts) != nil {
				break // the loop goes on after a run that has stayed
			}
		}
	}
	end := r.name + " crashed, was killed or lost power"
	if last := events[len(events)-1]; endsRun(event.Kind(last.Kind)) {
		end = last.Text
	}
	loop.Amount, loop.Until = loop.Amount+1, time.Now().UnixMilli()
	loop.Text = fmt.Sprintf("%s had %s in a restart loop within %s; after the last one, %s",
		r.name, shell.Count(loop.Amount, "further start"), lengthOf(loop.Time, loop.Until), end)
	return loop, path
}

// runBefore returns the events of a file, and its start. That is nil unless the file is intact, and its run has begun
// within loopPause before next.
func runBefore(in folder, path string, next int64) (events []*recorded, start *recorded) {
	frames, err := readFile(in, path)
	events = decodeEvents(frames)
	start = firstOfKind(events, event.Started)
	if loop := firstOfKind(events, event.Restarts); start == nil && loop != nil {
		start = &recorded{Time: loop.Until} // the run has ended between its first two writes
	}
	if err != nil || next-start.GetTime() > loopPause.Milliseconds() {
		return nil, nil
	}
	return events, start
}

func firstOfKind(events []*recorded, kind event.Kind) *recorded {
	if i := slices.IndexFunc(events, func(e *recorded) bool { return event.Kind(e.Kind) == kind }); i >= 0 {
		return events[i]
	}
	return nil
}
