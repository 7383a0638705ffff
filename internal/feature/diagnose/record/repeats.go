package record

import (
	"fmt"
	"slices"

	"holdfast/internal/lib/event"
)

// mergeEnds adds the length of a fault to the event of its start, and marks the event of its end.
func mergeEnds(events []*recorded) {
	open := map[[2]string]*recorded{} // by the ends of the link, or by the member
	for _, e := range events {
		key := [2]string{min(e.Member, e.Peer), max(e.Member, e.Peer)}
		switch event.Kind(e.Kind) {
		case event.LinkLost, event.Unhealthy:
			open[key] = e
		case event.LinkRestored, event.Healthy:
			if start := open[key]; start != nil && !start.Merged {
				start.Text, e.Merged = start.Text+"; that ended after "+lengthOf(start.Time, e.Time), true
			}
			delete(open, key)
		default:
		}
	}
}

// minRegular is the number of events from which a caller may have a schedule.
const minRegular = 4

// A schedule is the regular events of one caller. Those are as far from another as most are.
type schedule struct {
	earlier  []*recorded
	last     *recorded
	interval int64
}

// describe returns what the last event says about the earlier ones.
func (s schedule) describe() string {
	return fmt.Sprintf(", as %d times before, every %s since %s",
		len(s.earlier), lengthOf(0, s.interval), formatMillis(s.earlier[0].Time))
}

func findSchedules(events []*recorded, callerOf func(*recorded) string) (found []schedule) {
	byCaller := map[string][]*recorded{}
	for _, e := range events {
		byCaller[callerOf(e)] = append(byCaller[callerOf(e)], e)
	}
	for _, list := range byCaller {
		if regular, interval := regularOnes(list); len(regular) >= minRegular {
			found = append(found, schedule{regular[:len(regular)-1], regular[len(regular)-1], interval})
		}
	}
	return found
}

// foldCompactions keeps the last of each caller's regular compactions.
func foldCompactions(events []*recorded) []*recorded {
	isOther := func(e *recorded) bool { return event.Kind(e.Kind) != event.Compaction }
	folded := map[*recorded]bool{}
	for _, s := range findSchedules(slices.DeleteFunc(slices.Clone(events), isOther), (*recorded).GetTopic) {
		s.last.Text += s.describe()
		for _, e := range s.earlier {
			folded[e] = true
		}
	}
	return slices.DeleteFunc(events, func(e *recorded) bool { return folded[e] })
}

// regularOnes returns the events that have the median interval to a near one, within a twentieth.
func regularOnes(events []*recorded) (regular []*recorded, interval int64) {
	gaps := []int64{0}
	for i := 1; i < len(events); i++ {
		gaps = append(gaps, events[i].Time-events[i-1].Time)
	}
	slices.Sort(gaps)
	interval = gaps[len(gaps)/2]
	for i, e := range events {
		inStep := func(other *recorded) bool {
			return other != e && distance(distance(e.Time, other.Time), interval) <= interval/20
		}
		if slices.ContainsFunc(events[max(i-2, 0):min(i+3, len(events))], inStep) {
			regular = append(regular, e)
		}
	}
	return regular, interval
}

func distance(a, b int64) int64 { return max(a-b, b-a) }
