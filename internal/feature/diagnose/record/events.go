package record

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
)

// Longer texts are cut.
const (
	maxTextBytes    = 600
	maxRequestBytes = 160
	maxNameBytes    = 96
)

// cleanText returns text as valid UTF-8 without control characters, cut after limit bytes (R4).
func cleanText(text string, limit int) string {
	text = shell.Text(text[:min(len(text), limit+1)])
	if len(text) <= limit {
		return strings.Clone(text) // it must not keep a request in memory
	}
	return strings.ToValidUTF8(text[:limit], "") + "..."
}

// CleanSentence returns text as the record would store it: valid UTF-8 without control characters, of a limited length.
func CleanSentence(text string) string { return cleanText(text, maxTextBytes) }

// Report records an event. It is an event.Sink.
func (r *Record) Report(e event.Event) {
	stored := &holdfastpb.RecordedEvent{Time: time.Now().UnixMilli(), Kind: string(e.Kind), Member: r.name,
		Text: r.format(e.What), Cause: r.format(e.Cause), Subject: e.Subject,
		Topic: cleanText(e.Topic, maxTextBytes), Amount: e.Amount}
	if e.Peer != 0 {
		stored.Peer = r.nameOf(e.Peer)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.noteDisturbance(e.Kind)
	switch {
	case r.mu.closed:
	case e.Kind == event.Backup:
		r.mu.lastBackups = append(r.mu.lastBackups[max(len(r.mu.lastBackups)+1-keptBackups, 0):], stored)
		r.add(r.backups, stored.Time, stored)
	case endsRun(e.Kind):
		// The next start takes any other last event for a crash, so nothing may follow this one.
		r.mu.closed = true
		r.add(r.events, stored.Time, stored)
	case r.allow(e.Kind):
		r.add(r.events, stored.Time, stored)
	}
}

// noteDisturbance remembers the events during which any call may be slow. The caller holds r.mu.
func (r *Record) noteDisturbance(kind event.Kind) {
	switch kind {
	case event.Unhealthy, event.Healthy:
		r.mu.unhealthy, r.mu.disturbed = kind == event.Unhealthy, time.Now()
	case event.Elected, event.LeaderSeen, event.LinkLost, event.Paused:
		r.mu.disturbed = time.Now()
	default:
	}
}

// disturbed reports whether the calls that have ended in a period may have waited for such an event.
func (r *Record) disturbed(p *holdfastpb.Period) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	waited := time.Duration(max(p.Point.ReadP99, p.Point.WriteP99) * float64(time.Second))
	return r.mu.unhealthy || r.mu.disturbed.Add(waited).UnixMilli() >= p.Start
}

func (r *Record) report(kind event.Kind, format string, args ...any) {
	event.Sink(r.Report).Report(kind, format, args...)
}

// format returns a text with the names of members in place of their ids.
func (r *Record) format(t event.Text) string {
	args := slices.Clone(t.Args)
	for i, arg := range args {
		if id, ok := arg.(ident.MemberID); ok {
			args[i] = r.nameOf(id)
		}
	}
	return cleanText(fmt.Sprintf(t.Format, args...), maxTextBytes)
}

func (r *Record) nameOf(id ident.MemberID) string {
	if c := r.config.Load(); c != nil {
		return cleanText(c.NameOf(id), maxNameBytes)
	}
	return id.String()
}

// Each kind may have eventsPerHour events in an hour, so that a link that fails all night does not displace the week.
const eventsPerHour = 60

// allowance counts the events of one kind in the hour that the first of them has begun.
type allowance struct {
	began time.Time
	count int
}

// allow counts an event, and reports whether it is recorded. The caller holds r.mu.
func (r *Record) allow(kind event.Kind) bool {
	a := r.mu.allowances[kind]
	if a == nil || time.Since(a.began) >= time.Hour {
		a = &allowance{began: time.Now()}
		r.mu.allowances[kind] = a
	}
	if a.count++; a.count == eventsPerHour+1 && kind != event.Compaction { // so many are routine, and no loss
		text := fmt.Sprintf("%s had %d events of the kind %s, and omits further ones for %v", r.name,
			eventsPerHour, kind,
			(time.Hour - time.Since(a.began)).Round(time.Second))
		now := time.Now().UnixMilli()
		r.add(r.events, now, &holdfastpb.RecordedEvent{
			Time: now, Kind: string(event.RecordsLost), Member: r.name, Text: text})
	}
	return a.count <= eventsPerHour
}

// Backups returns the times of the last backups that were confirmed to this member, the oldest first, and the Subject
// of the last one.
func (r *Record) Backups() (times []time.Time, lastSubject string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.mu.lastBackups {
		times, lastSubject = append(times, time.UnixMilli(e.Time)), e.Subject
	}
	return times, lastSubject
}

// keptBackups is how many times Backups returns.
const keptBackups = 8

// Events returns this member's events for a request, as the input of Story. It includes those of a margin around the
// period, because Story combines events that lie close to each other.
func (r *Record) Events(ctx context.Context, q *holdfastpb.EventsRequest) *holdfastpb.EventsResponse {
	since, until := q.Since-noticeMillis, int64(math.MaxInt64)
	if q.Until != 0 {
		until = min(q.Until, until-noticeMillis) + noticeMillis
	}
	var frames []frame
	collect := func(f frame) { frames = append(frames, f) }
	open := r.openEpisodes() // first, so that one which ends meanwhile is not missed
	// The end of an episode or an outage may lie any time after the period.
	err := r.events.scan(ctx, r.folder(), since-outageLookBack, math.MaxInt64, collect)
	if !q.Incidents {
		err = cmp.Or(err, r.backups.scan(ctx, r.folder(), since, until, collect))
	}
	return &holdfastpb.EventsResponse{Events: lastVersions(append(decodeEvents(frames), open...)), Gaps: r.gaps(err)}
}

// outageLookBack is how long before a period an outage may have begun that is still found.
const outageLookBack = 24 * 60 * minuteMillis

// gaps returns the gap that an error of a scan stands for, if any.
func (r *Record) gaps(err error) []*holdfastpb.RecordGap {
	if err == nil {
		return nil
	}
	return []*holdfastpb.RecordGap{{Member: r.name, Reason: cleanText(err.Error(), maxTextBytes)}}
}

// DescribeGap returns a sentence about a gap.
func DescribeGap(g *holdfastpb.RecordGap) string {
	if g.Silent {
		return shell.Text(fmt.Sprintf("%s could not be asked, so its record is missing: %s.", g.Member, g.Reason))
	}
	return shell.Text(fmt.Sprintf("The record of %s is incomplete: %s.", g.Member, g.Reason))
}
