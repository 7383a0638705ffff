package doctor

import (
	"encoding/json"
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

// Commands keep the released sentence, which has an endpoint, and add the name. The console has only the name.
func TestEndpointsHaveNames(t *testing.T) {
	three := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3, running: true}}
	for hosts, name := range map[string]string{ // a letter for the client URL of each member
		"abc": " The endpoint belongs to m1.", "abb": " The endpoint belongs to m1.",
		"aba": " The member is m1.", "aaa": " The member is m1.", "a": "",
	} {
		o := three[:len(hosts)].overview(three[0])
		for i, host := range hosts {
			o.Members[i].Member.ClientUrls = []string{fmt.Sprintf("http://%c:2379", host)}
		}
		o.Members[0].Metrics = "holdfast_audit_failing 1"
		found := summarize(&facts{cluster: assemble(nil, o), limits: DefaultLimits()}).Findings
		expect(t, found, "audit-fails", "The member at http://a:2379 cannot write its audit file."+name)
		expect(t, Summarize(o, nil).Findings, "audit-fails", "The member m1 cannot write its audit file.")
		if text, _ := json.Marshal(found[0]); !strings.HasSuffix(string(text), `"member":"1","memberName":"m1"}`) {
			t.Errorf("%s: %s", hosts, text)
		}
	}
}

// A closed client port has a reason if the member has given one to its peers.
func TestSilentMemberHasReason(t *testing.T) {
	const starting = "this member is still starting: receiving a snapshot"
	for _, x := range []struct {
		connected bool
		reason    string
	}{{true, " The reason: m3 runs, but " + starting + "."}, {false, ""}} {
		c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3}}
		o := c.overview(c[0])
		silent := o.Members[2]
		silent.Connected, silent.Error = x.connected, starting
		url := silent.Member.ClientUrls[0]
		asked := &probe{address: address{endpoint: url}, err: errors.New("refused")}
		f := &facts{limits: DefaultLimits(), cluster: assemble([]*probe{asked}, o)}
		expect(t, summarize(f).Findings, "member-silent",
			"The member at "+url+" does not answer: refused."+x.reason+" The endpoint belongs to m3.")
	}
}

func TestClocksHaveNames(t *testing.T) {
	s := summaryWith(`holdfast_peer_clock_offset_seconds{To="2"} 5`+"\n", nil)
	expect(t, s.Findings, "clocks-apart", "The clocks of member m3 and member m2 are 5s apart.")
}

// A link is printed only if a browser can follow it.
func TestManualLink(t *testing.T) {
	const static = "manual/operations/backup.html#when-the-archive-fails" // installed or not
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
		m := &probe{state: readOverview(c.overview(c[0]))}
		m.overview.AuthEnabled = x.users
		m.address, _ = parseEndpoint(x.endpoint, false)
		m.details = &holdfastpb.MemberDetails{ServesManual: x.serves}
		if got := factsOf(m).findInManual("archive-fails"); !strings.Contains(got, x.want) {
			t.Errorf("%+v: %s", x, got)
		}
	}
}
