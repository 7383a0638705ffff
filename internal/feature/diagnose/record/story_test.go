package record

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/health"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
)

// Each incident is one line, whatever the three members have recorded of it.
func TestIncidentIsOneLine(t *testing.T) {
	// Times are in seconds.
	of := func(member string, at int64, kind event.Kind, text string) *recorded {
		return &recorded{Member: member, Time: at * 1000, Kind: string(kind), Text: member + " " + text}
	}
	lasting := func(e *recorded, until int64) *recorded {
		e.Until = until * 1000
		return e
	}
	link := func(member string, from, until int64) []*recorded {
		lost, back := of(member, from, event.LinkLost, "lost m3"), of(member, until, event.LinkRestored, "has m3")
		lost.Peer, back.Peer = "m3", "m3"
		return []*recorded{lost, back}
	}
	restart := func(member string, from, until int64) []*recorded {
		return []*recorded{of(member, from, event.Crashed, "crashed"), of(member, until, event.Started, "started"),
			of(member, until+1, event.LeaderSeen, "has a leader")}
	}
	cutOff := []*recorded{of("m3", 101, event.Unhealthy, health.State{Fault: health.CutOff}.Reason()),
		of("m3", 120, event.Healthy, "is healthy")}
	const wasCutOff = "101 m3 it has no working links to a majority of the voters; that ended after 19 s\n"
	paused := of("m3", 120, event.Paused, "was frozen")
	paused.Amount = 19_000
	// Release 0.5.0 records the deletions of a member's own clients at the end of their period.
	older := func() *recorded {
		return of("m2", 110, event.Deletions, "saw 700 deletions, mostly by user cleaner")
	}
	for name, scene := range map[string]struct {
		events [][]*recorded
		want   string
	}{
		"a power cut": {[][]*recorded{restart("m1", 100, 200), restart("m2", 100, 200), restart("m3", 100, 201)},
			"100 the cluster was down without a quorum for 101 s, " +
				"because m1 crashed, and m2 crashed, and m3 crashed\n"},
		"one after the other": {
			[][]*recorded{restart("m1", 100, 102), restart("m2", 104, 106), restart("m3", 108, 110)},
			"100 m1 crashed\n102 m1 started\n104 m2 crashed\n106 m2 started\n108 m3 crashed\n110 m3 started\n"},
		"one after the other, with their last records at one time": {
			[][]*recorded{restart("m1", 100, 102), restart("m2", 100, 106), restart("m3", 100, 109)},
			"100 m1 crashed\n100 m2 crashed\n100 m3 crashed\n102 m1 started\n106 m2 started\n109 m3 started\n"},
		"one is cut off": {[][]*recorded{cutOff, link("m1", 100, 120), link("m2", 100, 121)}, wasCutOff},
		"a link stays lost": {[][]*recorded{cutOff, link("m1", 100, 120), link("m2", 100, 160)},
			"100 m2 lost m3; that ended after 60 s\n" + wasCutOff},
		"one is frozen": {[][]*recorded{{paused}, link("m1", 101, 120), link("m2", 101, 120)}, "120 m3 was frozen\n"},
		"a restart loop": {[][]*recorded{{lasting(of("m3", 100, event.Restarts, "had a loop"), 200)},
			link("m1", 110, 111), link("m1", 150, 151), link("m2", 199, 201),
			{of("m3", 200, event.Started, "started")}},
			"100 m3 had a loop\n200 m3 started\n"},
		"a deletion in 0.5.0": {[][]*recorded{{older()}}, "100 m2 saw 700 deletions, mostly by user cleaner\n"},
		"a deletion during an upgrade": {
			[][]*recorded{{older(), lasting(of("m1", 103, event.Deletions, "saw 700"), 104)}},
			"103 m1 saw 700, mostly by user cleaner through m2; see keys.md#bring-keys-back in the manual\n"},
	} {
		parts := []*holdfastpb.EventsResponse{{}, {}, {}}
		for _, events := range scene.events {
			for _, e := range events {
				part := parts[e.Member[1]-'1']
				part.Events = append(part.Events, proto.CloneOf(e))
			}
		}
		var lines strings.Builder
		// Merged events must not use up the limit.
		q := &holdfastpb.EventsRequest{WithoutMerged: true, Limit: int64(strings.Count(scene.want, "\n"))}
		story := Story(q, parts)
		for _, e := range story.Events {
			fmt.Fprintln(&lines, e.Time/1000, e.Text)
		}
		if lines.String() != scene.want || story.More {
			t.Errorf("%s:\n%swant:\n%s", name, &lines, scene.want)
		}
	}
}

// Members that join after a recovery have no record of why they were absent.
func TestOutageCountsMembersWithoutCause(t *testing.T) {
	crash := &recorded{Member: "m1", Kind: string(event.Crashed), Text: "m1 crashed"}
	absences := []absence{{until: 9000, cause: crash}, {until: 9000}, {until: 9000}}
	if got := describeOutage(0, absences, 0).Cause; got != "m1 crashed, and 2 members were down" {
		t.Errorf("the cause is %q", got)
	}
}

// Members that were stopped under earlier names have no part in a later outage, also if another has taken such a name.
func TestOutageAfterNewNames(t *testing.T) {
	for _, oldNames := range [][]string{{"a1", "a2", "a3"}, {"m2", "m3", "a3"}} {
		var parts []*holdfastpb.EventsResponse
		for i, old := range oldNames {
			part, name := &holdfastpb.EventsResponse{}, fmt.Sprint("m", i+1)
			add := func(member string, second int64, kind event.Kind, text string) {
				part.Events = append(part.Events,
					&recorded{Member: member, Time: second * 1000, Kind: string(kind), Text: member + " " + text})
			}
			add(old, 10, event.Stopped, "was stopped")
			add(name, 20, event.Started, "started")
			add(name, 21, event.LeaderSeen, "has a leader")
			add(name, 100, event.Crashed, "crashed")
			add(name, 200, event.Started, "started")
			add(name, 201, event.LeaderSeen, "has a leader")
			parts = append(parts, part)
		}
		got := Story(&holdfastpb.EventsRequest{Incidents: true, WithoutMerged: true}, parts).Events
		if len(got) != 1 || got[0].Cause != "m1 crashed, and m2 crashed, and m3 crashed" {
			t.Errorf("after the names %v: %v", oldNames, got)
		}
	}
}
