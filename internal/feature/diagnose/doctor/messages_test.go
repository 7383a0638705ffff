package doctor

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/holdfastpb"
)

// summaryWith returns the summary of three members, of which m3 reports these metrics and reasons.
func summaryWith(metrics string, reasons map[string]string) *Summary {
	c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3, running: true}}
	o := c.overview(c[0])
	o.Members[2].Metrics, o.Members[2].Details.Reasons = metrics, reasons
	return Summarize(o, nil)
}

func TestRepeatedCrashes(t *testing.T) {
	const metrics = "holdfast_recent_crashes_window_seconds 1800\nholdfast_recent_crashes %d\n"
	twice, thrice := summaryWith(fmt.Sprintf(metrics, 2), nil), summaryWith(fmt.Sprintf(metrics, 3), nil)
	expect(t, thrice.Findings, "repeated-crashes", "The member m3 has crashed 3 times in the last 30 minutes.")
	if twice.Verdict.Health != Healthy || thrice.Verdict.Health != Warnings {
		t.Error(twice.Verdict, thrice.Verdict)
	}
}

// A reason follows the sentence, and stays text.
func TestFailuresHaveReasons(t *testing.T) {
	for gauge, id := range failureGauges {
		without := summaryWith(gauge+" 1\n", nil).Findings[0].Sentence
		if strings.Contains(without, "The reason") {
			t.Error(without)
		}
		with := summaryWith(gauge+" 1\n", map[string]string{id: "open {path}\x1b: denied"})
		expect(t, with.Findings, id, without+` The reason: open {path}\x1b: denied.`)
	}
}

// The name follows a sentence that has only an endpoint, unless that endpoint also stands for another member.
func TestEndpointsHaveNames(t *testing.T) {
	three := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3, running: true}}
	for _, x := range []struct {
		hosts      string // a letter for the client URL of each member; the first member has the fault
		forConsole bool
		name       string
	}{
		{hosts: "abc", name: " The endpoint belongs to m1."},
		{hosts: "abb", name: " The endpoint belongs to m1."},
		{hosts: "aba"},
		{hosts: "aaa"},
		{hosts: "a"},
		{hosts: "abc", forConsole: true},
	} {
		o := three[:len(x.hosts)].overview(three[0])
		for i, host := range x.hosts {
			o.Members[i].Member.ClientUrls = []string{fmt.Sprintf("http://%c:2379", host)}
		}
		for gauge := range failureGauges {
			o.Members[0].Metrics += gauge + " 1\n"
		}
		f := &facts{limits: DefaultLimits(), forConsole: x.forConsole}
		f.adopt([]*holdfastpb.OverviewResponse{o})
		f.addUnreported()
		const sentence = "The member at http://a:2379 cannot write its audit file."
		expect(t, summarize(f).Findings, "audit-fails", sentence+x.name)
	}
}

// A closed client port has a reason if the member has given one to its peers.
func TestSilentMemberHasReason(t *testing.T) {
	const starting = "this member is still starting: receiving a snapshot"
	for _, x := range []struct {
		connected, older bool
		reason           string
	}{{true, false, " The reason: m3 runs, but " + starting + "."}, {true, true, ""}, {false, false, ""}} {
		c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3}}
		o := c.overview(c[0])
		silent := o.Members[2]
		silent.Connected, silent.Older, silent.Error = x.connected, x.older, starting
		url := silent.Member.ClientUrls[0]
		asked := &endpointState{address: address{endpoint: url}, err: errors.New("refused")}
		f := &facts{limits: DefaultLimits(), endpoints: []*endpointState{asked}}
		f.adopt([]*holdfastpb.OverviewResponse{o})
		f.addUnreported()
		expect(t, summarize(f).Findings, "member-silent", "The member at "+url+" does not answer: refused."+x.reason)
	}
}

func TestClocksHaveNames(t *testing.T) {
	s := summaryWith(`holdfast_peer_clock_offset_seconds{To="2"} 5`+"\n", nil)
	expect(t, s.Findings, "clocks-apart", "The clocks of member m3 and member m2 are 5s apart.")
}

// A link is printed only if a browser can follow it.
func TestManualLink(t *testing.T) {
	const static = "manual/operations/backup.html#when-the-archive-fails, which"
	for _, x := range []struct {
		endpoint string
		serves   bool
		users    bool
		want     string
	}{
		{"localhost:2379", true, false, "http://localhost:2379/console/manual/finding/archive-fails"},
		{"https://m1:2379", true, true, "https://m1:2379/console/manual/finding/archive-fails"},
		{"https://m1:2379", true, false, static},
		{"0.0.0.0:2379", true, false, static},
		{"m1:2379", true, true, static},
		{"localhost:2379", false, false, static},
		{"unix:///run/m1", true, false, static},
	} {
		c := model{{id: 1, running: true}}
		m := &endpointState{overview: c.overview(c[0])}
		m.overview.AuthEnabled = x.users
		m.address, _ = parseEndpoint(x.endpoint, false)
		m.take(ownReport(m.overview), m.overview)
		m.details = &holdfastpb.MemberDetails{ServesManual: x.serves}
		f := &facts{endpoints: []*endpointState{m}}
		if got := f.findInManual("archive-fails"); !strings.HasPrefix(got, x.want) {
			t.Errorf("%+v: %s", x, got)
		}
	}
}
