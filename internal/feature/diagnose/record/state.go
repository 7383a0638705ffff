package record

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// State is the part of a member's state whose changes are events. Comparing states also finds the changes that a
// snapshot brings.
type State struct {
	Self       ident.MemberID
	Members    []member.Member
	Alarms     []machine.Alarm
	Version    uint32              // of the machine
	Quarantine string              // its cause, if there is one
	Divergence string              // its proof, if there is one
	Revoked    tlsconf.Revocations // of client certificates
}

// ReportChanges reports how s differs from an earlier state.
func (s State) ReportChanges(before State, sink event.Sink) {
	s.reportMembers(before.Members, sink)
	reportAlarms(s.Alarms, before.Alarms, event.AlarmRaised, "raised", sink)
	reportAlarms(before.Alarms, s.Alarms, event.AlarmCleared, "cleared", sink)
	for _, revoked := range s.Revoked.Since(before.Revoked) {
		sink.Report(event.Access, "%v began to refuse %s as revoked", s.Self, revoked)
	}
	if s.Version > before.Version {
		sink.Send(event.Event{Kind: event.Upgraded, Subject: fmt.Sprint("version ", s.Version),
			What: event.Textf("the cluster format version rose from %d to %d", before.Version, s.Version)})
	}
	switch {
	case s.Divergence != before.Divergence: // it lasts until the member stops
		sink.Report(event.Diverged, "%v has diverged, so it refuses clients and keeps its data: %s",
			s.Self, s.Divergence)
	case s.Quarantine != "" && before.Quarantine == "" && s.Divergence == "":
		sink.Report(event.Quarantined, "%v went into quarantine: %s", s.Self, s.Quarantine)
	case s.Quarantine == "" && before.Quarantine != "":
		sink.Report(event.Repaired, "%v was repaired and left its quarantine", s.Self)
	}
}

func (s State) reportMembers(before []member.Member, sink event.Sink) {
	report := func(m member.Member, change string) {
		sink.Send(event.Event{Kind: event.Membership, Subject: cleanText(m.ID.String()+" "+change, maxTextBytes),
			What: event.Textf("%s %s", NameOf(m), change)})
	}
	indexIn := func(list []member.Member, id ident.MemberID) int {
		return slices.IndexFunc(list, func(m member.Member) bool { return m.ID == id })
	}
	for _, m := range before {
		if indexIn(s.Members, m.ID) < 0 {
			report(m, "was removed from the cluster")
		}
	}
	for _, m := range s.Members {
		switch i := indexIn(before, m.ID); {
		case m.Observer && (i < 0 || !before[i].Observer):
			// It may have joined as one, or have been a voter or a learner between two states.
			report(m, "became an observer")
		case i < 0 && m.Learner:
			report(m, "was added as a learner")
		case i < 0, before[i].Learner && !m.Learner:
			// A learner may be added and promoted between two states, so the sentence must hold for both ways.
			report(m, "became a voter")
		case !before[i].Learner && m.Learner:
			report(m, "became a learner")
		case !slices.Equal(before[i].PeerURLs, m.PeerURLs):
			report(m, "got the peer URLs "+strings.Join(m.PeerURLs, ","))
		}
	}
}

var alarmNames = map[command.AlarmType]string{command.AlarmNoSpace: "NOSPACE", command.AlarmCorrupt: "CORRUPT"}

// reportAlarms reports the alarms that are not among others.
func reportAlarms(alarms, others []machine.Alarm, kind event.Kind, verb string, sink event.Sink) {
	for _, a := range alarms {
		if name := alarmNames[a.Type]; name != "" && !slices.Contains(others, a) {
			sink.Send(event.Event{Kind: kind, Subject: fmt.Sprint("alarm ", name, " ", a.Member),
				What: event.Textf("the alarm %s of %v was %s", name, a.Member, verb)})
		}
	}
}

// NameOf returns what events call a member. One that has never started has no name yet.
func NameOf(m member.Member) string {
	if m.Name == "" && len(m.PeerURLs) > 0 {
		return cleanText("the member at "+m.PeerURLs[0], maxNameBytes)
	}
	return cleanText(m.Name, maxNameBytes)
}
