package doctor

import (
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
		const name = " The endpoint belongs to m3."
		expect(t, with.Findings, id, strings.TrimSuffix(without, name)+` The reason: open {path}\x1b: denied.`+name)
	}
}

// The name follows a sentence that has only an endpoint.
func TestEndpointsHaveNames(t *testing.T) {
	for gauge := range failureGauges {
		named := summaryWith(gauge+" 1\n", nil).Findings[0].Sentence
		if !strings.HasSuffix(named, ". The endpoint belongs to m3.") {
			t.Error(named)
		}

		c := model{{id: 1, running: true}}
		alone := c.overview(c[0])
		alone.Members[0].Metrics = gauge + " 1\n"
		if sentence := Summarize(alone, nil).Findings[0].Sentence; strings.Contains(sentence, "belongs") {
			t.Error(sentence)
		}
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
