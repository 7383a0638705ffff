package record

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/throttle"
)

// A Source answers requests for a story: from a cluster, or from data directories.
type Source func(context.Context, *holdfastpb.EventsRequest) (*holdfastpb.EventsResponse, error)

// Directories returns the Source that reads these records.
func Directories(records []*Record) Source {
	return func(ctx context.Context, q *holdfastpb.EventsRequest) (*holdfastpb.EventsResponse, error) {
		var parts []*holdfastpb.EventsResponse
		for _, r := range records {
			parts = append(parts, r.Events(ctx, q))
		}
		return Story(q, parts), ctx.Err()
	}
}

// followInterval is how often Follow asks.
const followInterval = time.Second

// lateMillis is how far Follow looks back from the newest event. Events may arrive long after their time: a crash is
// recorded at the next start, and a member that was cut off could not be asked.
const lateMillis = 24 * 60 * minuteMillis

// Follow calls show with the response to q, and then with each event and gap that is new, until ctx ends. It changes q.
func (source Source) Follow(ctx context.Context, q *holdfastpb.EventsRequest,
	show func(*holdfastpb.EventsResponse) error) error {
	shown := shownEvents{}
	var gaps []*holdfastpb.RecordGap
	for first := true; first || throttle.Sleep(ctx, followInterval); first = false {
		story, err := source(ctx, q)
		if err != nil {
			return err
		}
		if len(story.Events) > 0 {
			q.Since = max(q.Since, min(story.Events[len(story.Events)-1].Time, time.Now().UnixMilli())-lateMillis)
		}
		if story.More {
			q.Since = max(q.Since, story.Events[0].Time)
		}
		news := &holdfastpb.EventsResponse{More: first && story.More, Events: shown.add(story.Events)}
		for _, gap := range story.Gaps {
			if !slices.ContainsFunc(gaps, func(old *holdfastpb.RecordGap) bool { return old.Member == gap.Member }) {
				news.Gaps = append(news.Gaps, gap)
			}
		}
		if err := show(news); err != nil {
			return err
		}
		gaps, q.Limit = story.Gaps, MaxEvents
		oldest := q.Since
		if len(story.Events) > 0 {
			oldest = min(oldest, story.Events[0].Time) // an episode may have begun earlier
		}
		maps.DeleteFunc(shown, func(_ string, times []int64) bool { return slices.Max(times) < oldest })
	}
	return ctx.Err()
}

// shownEvents has the times of the events that Follow has shown, by what they say.
type shownEvents map[string][]int64

// add returns the events of a story that were not shown yet. When a member goes or returns, the story has another
// member's report of the same thing, at a slightly different time. So each shown event stands for one that is near.
func (s shownEvents) add(events []*holdfastpb.RecordedEvent) (news []*holdfastpb.RecordedEvent) {
	unmatched := shownEvents{}
	for key, times := range s {
		unmatched[key] = slices.Clone(times)
	}
	for _, e := range events {
		key := identity(e)
		near := func(at int64) bool { return distance(at, e.Time) <= noticeMillis }
		if i := slices.IndexFunc(unmatched[key], near); i >= 0 {
			unmatched[key] = slices.Delete(unmatched[key], i, i+1)
			continue
		}
		e.Merged = false // the event that tells it too may have been shown before
		s[key], news = append(s[key], e.Time), append(news, e)
	}
	return news
}

// identity is the same for all members' reports of one thing.
func identity(e *holdfastpb.RecordedEvent) string {
	switch event.Kind(e.Kind) {
	case event.Elected, event.LeaderSeen:
		return e.Subject
	case event.LinkLost, event.LinkRestored:
		return e.Kind + " " + min(e.Member, e.Peer) + " " + max(e.Member, e.Peer)
	case event.Crashed:
		return e.Text // its time depends on who else answers
	case event.Unhealthy, event.Compaction:
		return fmt.Sprint(e.Kind, e.Time, e.Member) // later events add to its text
	}
	if e.Until != 0 { // an episode is shown at its start and at its end
		return fmt.Sprint(e.Kind, e.Subject, e.Lasts)
	}
	return e.Kind + " " + cmp.Or(e.Subject, fmt.Sprint(e.Time, e.Text))
}
