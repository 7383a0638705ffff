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

// minRegular is the number of compactions from which a caller may have a schedule.
const minRegular = 4

// foldCompactions keeps the last of each caller's regular compactions. Those are as far from another as most are.
func foldCompactions(events []*recorded) []*recorded {
	byCaller := map[string][]*recorded{}
	for _, e := range events {
		if event.Kind(e.Kind) == event.Compaction {
			byCaller[e.Topic] = append(byCaller[e.Topic], e)
		}
	}
	folded := map[*recorded]bool{}
	for _, list := range byCaller {
		regular, interval := regularOnes(list)
		if len(regular) < minRegular {
			continue
		}
		earlier, last := regular[:len(regular)-1], regular[len(regular)-1]
		last.Text += fmt.Sprintf(", as %d times before, every %s since %s",
			len(earlier), lengthOf(0, interval), formatMillis(earlier[0].Time))
		for _, e := range earlier {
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
