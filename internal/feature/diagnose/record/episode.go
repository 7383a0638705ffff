package record

import (
	"fmt"
	"math/bits"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/timetext"
)

// An episode is an event that lasts, such as a burst or a finding. It has the time of its start. Its versions have the
// same episodeKey, and each replaces the earlier ones. Readers get the current version from memory. The files get the
// last one, and a few before it in case the member crashes.

type recorded = holdfastpb.RecordedEvent

type episodeKey struct {
	time          int64
	kind, subject string
}

func keyOf(e *recorded) episodeKey { return episodeKey{e.Time, e.Kind, e.Subject} }

// openEpisode is one that is not over.
type openEpisode struct {
	current  *recorded
	versions uint
	allowed  bool
}

// versionsPerHour is how many versions an episode has in an hour.
const versionsPerHour = uint(time.Hour / Interval)

// update records a version of an episode, and takes ownership of it. It is called in each period, until e.Lasts is
// false.
func (r *Record) update(e *recorded) {
	e.Member = r.name
	for _, text := range []*string{&e.Text, &e.Subject, &e.Topic, &e.Culprit, &e.Advice} {
		*text = cleanText(*text, maxTextBytes)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.closed {
		return
	}
	open := r.mu.episodes[keyOf(e)]
	if open == nil {
		counted := event.Kind(e.Kind)
		if isRangeDeletion(e) {
			// Many small calls must not take the place of a larger one, or of a burst.
			counted += event.Kind(" by one call of " + magnitudeOf(e) + " keys")
		}
		open = &openEpisode{allowed: r.allow(counted)}
		r.mu.episodes[keyOf(e)] = open
	}
	open.current = e
	open.versions++
	// Most bursts are over by their second version, so they are stored once. A deletion does not wait for that, because
	// its revision is needed most after a crash.
	waits := open.versions == 1 && event.Kind(e.Kind) != event.Deletions
	due := !waits && bits.OnesCount(open.versions) == 1 || open.versions%versionsPerHour == 0
	if open.allowed && (due || !e.Lasts) {
		r.add(r.events, time.Now().UnixMilli(), e)
	}
	if !e.Lasts {
		delete(r.mu.episodes, keyOf(e))
	}
}

// openEpisodes returns copies of the current versions.
func (r *Record) openEpisodes() (list []*recorded) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, open := range r.mu.episodes {
		if open.allowed {
			list = append(list, proto.CloneOf(open.current))
		}
	}
	return list
}

// lastVersions removes the versions that another one replaces.
func lastVersions(events []*recorded) []*recorded {
	last := map[episodeKey]*recorded{}
	for _, e := range events {
		before := last[keyOf(e)]
		if e.Until != 0 && (before == nil || before.Lasts || e.Until > before.Until && !e.Lasts) {
			last[keyOf(e)] = e
		}
	}
	return slices.DeleteFunc(events, func(e *recorded) bool { return e.Until != 0 && e != last[keyOf(e)] })
}

// mergeEpisodes keeps one report of an episode that several members have seen: that with the highest total. It gets the
// culprit of the member whose clients have done the most.
func mergeEpisodes(events []*recorded) []*recorded {
	kept := map[episodeKey]*recorded{}
	return slices.DeleteFunc(events, func(e *recorded) bool {
		if e.Until == 0 {
			return false
		}
		key := episodeKey{kind: e.Kind, subject: e.Subject}
		first := kept[key]
		if first == nil || e.Time >= first.Until {
			kept[key] = e
			return false
		}
		if e.Amount > first.Amount {
			first.Amount, first.Text, first.Advice = e.Amount, e.Text, e.Advice
			first.Until, first.Lasts, first.Topic = e.Until, e.Lasts, e.Topic
		}
		if e.CulpritAmount > first.CulpritAmount {
			first.Member, first.Culprit, first.CulpritAmount = e.Member, e.Culprit, e.CulpritAmount
		}
		return true
	})
}

// lengthOf returns the time from one moment in milliseconds to another, as events tell it.
func lengthOf(from, to int64) string {
	length := max((time.Duration(to-from) * time.Millisecond).Round(time.Second), time.Second)
	if length < 2*time.Minute {
		return fmt.Sprintf("%.0f s", length.Seconds())
	}
	return length.String()
}

// formatMillis writes a time in milliseconds so that --at and --since accept it in any zone.
func formatMillis(at int64) string { return timetext.Exact(time.UnixMilli(at).Truncate(time.Second)) }
