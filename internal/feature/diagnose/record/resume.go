package record

import (
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
)

// resume reads what the member's last run has left. The writer calls it before it writes anything.
func (r *Record) resume(in folder) {
	frames, _ := r.backups.newest(in, keptBackups)
	earlier := decodeEvents(frames)
	r.mu.Lock()
	r.mu.lastBackups = append(earlier, r.mu.lastBackups...)
	r.mu.Unlock()

	crash := r.findCrash(in, r.completeLastMinute(in))
	crashes := r.storedCrashes(in)
	if crash != nil {
		crashes = append(crashes, crash.Time)
	}
	r.mu.Lock()
	r.mu.crashes = crashes
	r.mu.Unlock()

	if loop, path := r.foldLastRun(in); loop != nil {
		loop.CrashTimes = recentCrashes(crashes)
		// The old file goes only after the count is in the new one. A reader that sees both takes the later count.
		limit := r.events.limit(r.config.Load().MaxBytes)
		if !r.abandoned.Load() && r.events.write(in, limit, encode(loop.Until, loop)) == nil {
			_ = in.fs.Remove(path) // otherwise that run is told twice
			return
		}
	}
	if crash != nil {
		r.events.addFirst(encode(crash.Time, crash))
	}
}

// findCrash returns the event for a last run that has recorded no end, or nil. lastPeriod is the end of that run's last
// period.
func (r *Record) findCrash(in folder, lastPeriod int64) *recorded {
	frames, intact := r.events.newest(in, 1)
	last := decodeEvents(frames)
	if len(last) == 0 || endsRun(event.Kind(last[0].Kind)) {
		return nil
	}
	// The time is the last one at which the member is known to have run. Story corrects it.
	crash := &recorded{Time: max(frames[0].time(), lastPeriod), Kind: string(event.Crashed), Member: r.name,
		Text: r.name + " crashed, was killed or lost power"}
	if !intact {
		crash.Text = r.name + " may have crashed: its record is damaged and shows no stop"
	}
	return crash
}

// endsRun reports whether an event is the last one before the member starts again.
func endsRun(kind event.Kind) bool {
	return kind == event.Stopped || kind == event.Failed || kind == event.Crashed
}

// completeLastMinute makes a minute of the periods that a crash has left without one. They often show its cause. It
// returns the end of the last period, or 0.
func (r *Record) completeLastMinute(in folder) (end int64) {
	covered := int64(0)
	if minutes, _ := r.minutes.newest(in, 1); len(minutes) > 0 {
		covered = minutes[0].time()
	}
	var minute *holdfastpb.Period
	frames, _ := r.recent.newest(in, int(minuteMillis/intervalMillis))
	for _, f := range frames {
		end = f.time()
		if p := decodePeriod(f, true); p != nil && end > covered {
			minute = mergePeriods(minute, p)
		}
	}
	if minute != nil {
		shrink(minute, r.periodBytes())
		r.minutes.addFirst(encode(minute.Point.Time, minute))
	}
	return end
}

// decodeEvents returns the events in frames.
func decodeEvents(frames []frame) (events []*holdfastpb.RecordedEvent) {
	for _, f := range frames {
		if e := new(holdfastpb.RecordedEvent); proto.Unmarshal(f.body(), e) == nil {
			events = append(events, e)
		}
	}
	return events
}
