package record

import (
	"slices"
	"time"

	"holdfast/internal/lib/event"
)

// crashWindow is for how long a crash counts as recent. It has room for several of Kubernetes' longest pauses between
// two starts.
const crashWindow = 30 * time.Minute

// maxCrashTimes limits the count, and so the size of a restart loop's event.
const maxCrashTimes = 1000

// storedCrashes returns the times of the crashes in the newest files. A stop after an error counts as a crash. It waits
// for the disk.
func (r *Record) storedCrashes(in folder) (times []int64) {
	paths, _, _ := r.events.files(in) // readers of the events report a damaged record
	for _, path := range slices.Backward(paths) {
		frames, _ := readFile(in, path)
		if len(frames) > 0 && time.Since(time.UnixMilli(frames[len(frames)-1].time())) >= crashWindow {
			break
		}
		for _, e := range decodeEvents(frames) {
			times = append(times, e.CrashTimes...)
			if kind := event.Kind(e.Kind); kind == event.Crashed || kind == event.Failed {
				times = append(times, e.Time)
			}
		}
	}
	return times
}

// recentCrashes returns the times within crashWindow, in order and each once. Times in the future are left out, so that
// a clock that was set back does not prolong the warning.
func recentCrashes(times []int64) []int64 {
	recent := slices.DeleteFunc(slices.Clone(times), func(at int64) bool {
		age := time.Since(time.UnixMilli(at))
		return age < 0 || age >= crashWindow
	})
	slices.Sort(recent)
	recent = slices.Compact(recent)
	return recent[max(len(recent)-maxCrashTimes, 0):]
}

// countCrashes returns the number of the member's crashes within crashWindow.
func (r *Record) countCrashes() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(recentCrashes(r.mu.crashes))
}
