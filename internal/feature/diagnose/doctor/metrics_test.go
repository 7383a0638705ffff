package doctor

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

const someMetrics = `# HELP a Something.
# TYPE a gauge
a 1.5
b{To="x y",odd="a\"}b\\"} 2 1700000000
c{} +Inf
h_bucket{le="0.1",To="p"} 90
h_bucket{le="1",To="p"} 98
h_bucket{le="+Inf",To="p"} 100
h_bucket{le="0.1",To="q"} 100
h_bucket{le="+Inf",To="q"} 100
nonsense
d{x="unended} 1
e{x} 1
f 1 2 3
`

func TestParseMetrics(t *testing.T) {
	t.Parallel()
	all := parseMetrics(someMetrics)
	if len(all("")) != 8 {
		t.Fatalf("%d samples: %+v", len(all("")), all(""))
	}
	if v := all.number("a"); !v.is(1.5) {
		t.Errorf("a is %v", v)
	}
	if v := all.number("b", "odd", `a"}b\`); !v.is(2) {
		t.Errorf("b is %v", v)
	}
	if all.number("b", "odd", "else").known {
		t.Error("b was found with another label")
	}
	if v := all.number("c"); !v.is(math.Inf(1)) {
		t.Errorf("c is %v", v)
	}
	for _, c := range []struct {
		share float64
		peer  string
		want  float64
	}{{0.5, "p", 0.1}, {0.95, "p", 1}, {0.99, "p", 1}, {0.99, "q", 0.1}} {
		if at, count := all.quantile(c.share, "h", "To", c.peer); at != c.want || count != 100 {
			t.Errorf("the quantile %v of %s is %v of %v, not %v", c.share, c.peer, at, count, c.want)
		}
	}
	if names := all.values("h_bucket", "To"); len(names) != 2 || names[0] != "p" || names[1] != "q" {
		t.Errorf("the peers are %v", names)
	}
}

func FuzzParseMetrics(f *testing.F) {
	f.Add(someMetrics)
	f.Add("a{b=\"\\n\"} NaN\n")
	f.Fuzz(func(t *testing.T, text string) {
		parseMetrics(text).quantile(0.99, "h")
		findingsFor(text)
		summarize(factsOf(&probe{state: state{metrics: readMetrics(parseMetrics(text))}}))
	})
}

func FuzzParseEndpoint(f *testing.F) {
	for _, s := range []string{"127.0.0.1:2379", "http://[::1]:1", "unix:///a", "unixs:b", "https://x:y", "ftp://z", "://"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, endpoint string) {
		a, err := parseEndpoint(endpoint, true)
		if err == nil {
			a.isLoopback()
		}
		summarize(factsOf(&probe{address: a, err: err}))
	})
}

// TestArchive checks that each problem of the archive and the audit file is recognized in a member's metrics.
func TestArchive(t *testing.T) {
	t.Parallel()
	now := float64(time.Now().Unix())
	for text, want := range map[string]string{
		"holdfast_audit_failing 1": "audit-fails", "holdfast_audit_failing 0": "",
		"holdfast_archive_failing 1": "archive-fails", "holdfast_archive_failing 0": "",
		fmt.Sprint("holdfast_archive_time_seconds ", now-3600): "archive-lags", fmt.Sprint("holdfast_archive_time_seconds ", now-60): "", "holdfast_archive_time_seconds 0": "",
		"holdfast_archive_gaps_total 2": "archive-gap", "holdfast_archive_gaps_total 0": "",
		"holdfast_archive_trial_failed 1": "archive-untrue", "holdfast_archive_trial_failed 0": "",
	} {
		got := ""
		for _, found := range findingsFor(text) {
			got += found.ID
			provoked.Store(found.ID, true)
		}
		if got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

// TestFollowFails checks that a cluster that cannot follow its source is reported.
func TestFollowFails(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"holdfast_follow_failing 1\n": "follow-fails", "holdfast_follow_broken 1\n": "follow-broken", "holdfast_follow_failing 0\nholdfast_follow_broken 0\n": ""} {
		found := findingsFor(text)
		if want == "" && len(found) > 0 || want != "" && (len(found) != 1 || found[0].ID != want) {
			t.Errorf("%q: %v", text, found)
		} else if want != "" {
			provoked.Store(want, true)
		}
	}
}

// TestUpgradeUnfinished checks the reminder to raise the machine version.
func TestUpgradeUnfinished(t *testing.T) {
	t.Parallel()
	reporting := func(version, supported int) string {
		return fmt.Sprintf("holdfast_machine_version %d\nholdfast_machine_version_supported %d\n", version, supported)
	}
	for _, c := range []struct {
		members []string
		want    int
	}{
		{[]string{reporting(1, 5), reporting(1, 5)}, 1},
		{[]string{reporting(1, 5), reporting(5, 5)}, 0},
		{[]string{reporting(1, 0), ""}, 0},
	} {
		found := findingsFor(c.members...)
		if len(found) != c.want || c.want == 1 && !strings.Contains(found[0].Advice, "holdfast upgrade finish") {
			t.Errorf("%v; want %d findings", found, c.want)
		}
		for _, f := range found {
			provoked.Store(f.ID, true)
		}
	}
}

// Many tokens are one finding, however many members report them. etcd lacks the metric.
func TestManyTokens(t *testing.T) {
	t.Parallel()
	absent(t, findingsFor("", "holdfast_simple_tokens 50000\n"), "many-tokens")
	found := findingsFor("holdfast_simple_tokens 1.2e+06\n", "", "holdfast_simple_tokens 60000\n")
	expect(t, found, "many-tokens",
		"The cluster stores 1200000 simple tokens; a client probably logs in for every call.")
	if len(found) != 1 {
		t.Errorf("the findings are %v", found)
	}
}

// Findings about events depend on the recent ones, however long the member has run.
func TestEventsAreJudgedByWindow(t *testing.T) {
	t.Parallel()
	const month = 30 * 24 * time.Hour
	const elections = "etcd_server_leader_changes_seen_total %d\n" +
		"holdfast_recent_leader_changes %d\nholdfast_recent_leader_changes_window_seconds 7200"
	const gaps = "holdfast_archive_gaps_total %d\n" +
		"holdfast_recent_archive_gaps %d\nholdfast_recent_archive_gaps_window_seconds 86400"
	for _, c := range []struct {
		up            time.Duration
		metrics, want string
	}{
		{month, fmt.Sprintf(elections, 9, 5), "5 times within 2.0 hours"},
		{month, fmt.Sprintf(elections, 5000, 4), ""},
		{10 * time.Minute, fmt.Sprintf(elections, 5, 5), "5 times within 10 minutes"},
		{10 * time.Minute, fmt.Sprintf(elections, 7, 0), ""},
		{month, "etcd_server_leader_changes_seen_total 9", ""},
		{month, "etcd_server_leader_changes_seen_total 5000", "5000 times within 30 days"},
		{month, fmt.Sprintf(gaps, 3, 0), ""},
		{month, fmt.Sprintf(gaps, 3, 2), "2 gaps in the last 24.0 hours"},
		{time.Hour, fmt.Sprintf(gaps, 2, 2), "2 gaps since its start"},
	} {
		f := factsOf(answered("a", 1, "process_start_time_seconds 1000\n"+c.metrics))
		f.now = time.Unix(1000, 0).Add(c.up)
		got := ""
		for _, found := range summarize(f).Findings {
			got += found.Sentence
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q after %v: %q, want %q", c.metrics, c.up, got, c.want)
		}
	}
}
