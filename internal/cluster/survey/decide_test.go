package survey

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/datadir"
)

var rewrite = flag.Bool("rewrite", false, "rewrite testdata/verdicts.txt")

// The member at the URL a starts. Its list is a, b and c.
var (
	urls    = []string{"a", "b", "c"}
	ours, _ = genesis("t", urls, "a")
)

func idOf(url string) ID {
	_, id := genesis("t", urls, url)
	return id
}

// founded returns the identity of a member of the list in one of several foundings.
func founded(founding ID, url string) Identity {
	met := map[ID]ID{}
	for _, u := range urls {
		met[idOf(u)] = founding + idOf(u)
	}
	return Identity{Cluster: ours, Member: idOf(url), Incarnation: met[idOf(url)], Met: met}
}

func stored(founding ID, url string) Directory {
	d := Directory{Identity: founded(founding, url), Path: "DIR", ServedAt: []string{url}}
	for _, u := range urls {
		d.Members = append(d.Members, member.Member{ID: ident.MemberID(idOf(u)), PeerURLs: []string{u}})
	}
	return d
}

// single returns a cluster of one with a stored URL, which has served at the URLs in served.
func single(url string, served ...string) Directory {
	return Directory{Identity: Identity{Cluster: 0x51, Member: 0x52, Incarnation: 0x53}, Path: "DIR", ServedAt: served,
		Members: []member.Member{{ID: 0x52, PeerURLs: []string{url}}}}
}

func with[T any](v T, change func(*T)) T {
	change(&v)
	return v
}

// running returns the answers of b and c as members of the first founding, changed by change.
func running(leader bool, change func(*Answer)) (answers []Answer) {
	for _, url := range urls[1:] {
		a := Answer{From: url, Status: Status{Identity: founded(1, url), URL: url, Term: 9}}
		for _, u := range urls {
			a.Members = append(a.Members, Member{ID: idOf(u), PeerURLs: []string{u}, HasRun: true})
		}
		if leader && url == "b" {
			a.Leads = 9
		}
		if change != nil {
			change(&a)
		}
		answers = append(answers, a)
	}
	return answers
}

func silent(a *Answer) { *a = Answer{From: a.From, Err: errors.New("timeout")} }

type named[T any] struct {
	name  string
	value T
}

var surroundings = []named[[]Answer]{
	{"none", running(false, silent)},
	{"empty", running(false, func(a *Answer) { a.Status = Status{URL: a.From, Planned: ours} })},
	{"own", running(true, nil)},
	{"own-leaderless", running(false, nil)},
	{"own-minority", with(running(false, nil), func(all *[]Answer) { silent(&(*all)[1]) })},
	{"own-removed-a", running(true, func(a *Answer) { a.Members, a.Removed = a.Members[1:], []ID{idOf("a")} })},
	{"other", running(true, func(a *Answer) { a.Cluster, a.Members = 7, a.Members[1:] })},
	{"other-leaderless", running(false, func(a *Answer) { a.Cluster, a.Members = 7, a.Members[1:] })},
	{"etcd", running(false, func(a *Answer) { a.Status = Status{Identity: Identity{Cluster: 8}, Etcd: true} })},
}

var directories = []named[Directory]{
	{"empty", Directory{Path: "DIR"}},
	{"empty, refused before", Directory{Path: "DIR", Witnesses: []string{"b"}}},
	{"own", stored(1, "a")},
	{"own, force refused", with(stored(1, "a"), func(d *Directory) { d.Refusal = datadir.Refusal{Cause: "CAUSE", URLs: urls[:1]} })},
	{"restored or imported", single("localhost")},
	{"restored for a", single("a")},
	{"restored, refused before", with(single("localhost"), func(d *Directory) { d.Refusal = datadir.Refusal{Cause: "CAUSE", URLs: urls[:1]} })},
	{"restored as one of three", with(stored(3, "a"), func(d *Directory) { d.Cluster, d.Met, d.ServedAt = 6, nil, nil })},
	{"started without settings", single("localhost", "localhost")},
	{"foreign, has served at a", single("localhost", "a")},
	{"copied from b", stored(1, "b")},
	{"stale founding", stored(2, "a")},
}

// TestVerdicts gives Decide every directory with every kind of answers. testdata/verdicts.txt has the result as a table for
// an operator. The invariants are checked apart from it, so that a rewritten table cannot break them.
func TestVerdicts(t *testing.T) {
	flags := Settings{URLs: urls[:1], Peers: urls[1:], Token: "t", Cluster: ours, Member: idOf("a")}
	listed := with(flags, func(s *Settings) { s.Listed = true })
	var text strings.Builder
	text.WriteString("The member at a starts; b and c answer as the columns say. REFUSE is recorded. warn means that it serves with a warning.\n")
	for _, settings := range []named[Settings]{
		{"--peers", listed},
		{"--peers, state existing", with(listed, func(s *Settings) { s.Existing = true })},
		{"--peers, force", with(listed, func(s *Settings) { s.Force = true })},
		{"--initial-cluster", flags},
		{"--initial-cluster, force", with(flags, func(s *Settings) { s.Force = true })},
		{"drill: force at another URL", Settings{URLs: []string{"x"}, Force: true}},
	} {
		table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
		fmt.Fprint(table, "\n", settings.name)
		for _, around := range surroundings {
			fmt.Fprint(table, "\t", around.name)
		}
		for _, d := range directories {
			if d.value.Cluster == 0 && settings.value.Force {
				continue // the daemon refuses that before a survey
			}
			fmt.Fprint(table, "\n  ", d.name)
			for _, around := range surroundings {
				v := Decide(d.value, settings.value, around.value)
				if problem := judge(d.value, settings.value, around.name, v); problem != "" {
					t.Errorf("%s, %s, %s: %s: %+v", settings.name, d.name, around.name, problem, v)
				}
				word := []string{"wait", "serve", "found", "pledge", "join", "refuse"}[v.Action]
				if v.Record != "" {
					word = "REFUSE"
				} else if v.Action == Serve && v.Why != "" {
					word = "warn"
				}
				fmt.Fprint(table, "\t", word)
			}
		}
		fmt.Fprintln(table)
		_ = table.Flush()
	}
	const path = "testdata/verdicts.txt"
	if *rewrite {
		_ = os.WriteFile(path, []byte(text.String()), 0o644)
	}
	if want, err := os.ReadFile(path); string(want) != text.String() {
		t.Errorf("the verdicts are not those of %s (%v); run the test with -rewrite and read the difference:\n%s", path, err, text.String())
	}
}

// judge returns the invariant that a verdict breaks, or "".
func judge(d Directory, s Settings, around string, v Verdict) string {
	data := around != "none" && around != "empty"
	majority := strings.HasPrefix(around, "own") && around != "own-minority"
	switch {
	case (v.Action == Wait || v.Action == Refuse) && v.Why == "":
		return "no reason is given"
	case v.Action == Serve && data && len(s.Peers) > 0 && d.alone() && !slices.Contains(d.ServedAt, "a"), v.Action == Found && data:
		return "V1"
	case v.Action == Refuse && !s.Force && slices.Contains(d.ServedAt, "a"):
		return "V1: a member that has served here is refused"
	case majority && (v.Action == Serve && s.Force && d.Member == idOf("a") && d.Cluster == ours && len(s.Peers) > 0 || strings.Contains(v.Why, "with --force-new-cluster")):
		return "V2"
	case v.Record != "":
		d.Refusal = datadir.Refusal{Cause: v.Record, URLs: s.URLs}
		if again := Decide(d, s, running(false, silent)); again.Action != Refuse || !strings.Contains(again.Why, "DIR/REFUSED") {
			return "V3"
		}
	case v.Action == Join && d.Cluster != 0 && d.Incarnation != founded(1, "a").Incarnation:
		return "V4"
	}
	return ""
}

// TestFoundingInEveryState gives member a of three every pledge and every pair of answers (H1, H2).
func TestFoundingInEveryState(t *testing.T) {
	longer := []string{"a", "b", "c", "d"}
	other, _ := genesis("t", longer, "a")
	expected := []Member{{ID: idOf("a")}}
	kinds := map[string]Answer{
		"silent":        {Err: errors.New("timeout")},
		"empty":         {Status: Status{Planned: ours}},
		"pledged":       {Status: Status{Planned: ours, Pledged: ours}},
		"pledged other": {Status: Status{Planned: ours, Pledged: other}},
		"other list":    {Status: Status{Planned: other, Pledged: ours}},
		"alias":         {Status: Status{URL: "a", Planned: ours, Pledged: ours}},
		"follows":       {Status: Status{Identity: Identity{Cluster: ours}, Members: expected}},
		"leads":         {Status: Status{Identity: Identity{Cluster: ours}, Members: expected, Leads: 2}},
		"waits":         {Status: Status{Identity: Identity{Cluster: ours}}},
		"restored":      {Status: Status{Identity: Identity{Cluster: ours}, Members: expected, Restored: true}},
		"knows a":       {Status: Status{Identity: Identity{Cluster: ours}, Members: []Member{{ID: idOf("a"), HasRun: true}}}},
		"removed a":     {Status: Status{Identity: Identity{Cluster: ours}, Leads: 3, Removed: []ID{idOf("a")}}},
		"foreign":       {Status: Status{Identity: Identity{Cluster: 7}, Leads: 9}},
	}
	for b := range kinds {
		for c := range kinds {
			for _, own := range [][]string{nil, urls, longer} {
				var answers []Answer
				for i, kind := range []string{b, c} {
					a := kinds[kind]
					if a.From = urls[i+1]; a.URL == "" {
						a.URL = a.From
					}
					answers = append(answers, a)
				}
				both := func(of ...string) bool { return slices.Contains(of, b) && slices.Contains(of, c) }
				either := func(of ...string) bool { return slices.Contains(of, b) || slices.Contains(of, c) }
				pledged, want := slices.Equal(own, urls), Wait
				contradicted := either("knows a", "removed a", "restored", "foreign")
				switch {
				case pledged && (both("pledged") || either("follows", "leads") && !contradicted):
					want = Found
				case !pledged && both("empty", "pledged", "pledged other"):
					want = Pledge
				case either("foreign") && either("follows", "leads", "waits", "restored", "knows a", "removed a"):
				case either("leads", "removed a", "foreign"):
					want = Join
				}
				v := Decide(Directory{Pledge: own}, Settings{URLs: urls[:1], Peers: urls[1:], Listed: true, Token: "t"}, answers)
				if v.Action != want || (v.Why == "") == (want == Wait) || b == "silent" && !either("foreign") && want == Wait && !strings.Contains(v.Why, "b (timeout)") {
					t.Errorf("with the pledge %v and the answers %q and %q: %+v, not action %d", own, b, c, v, want)
				}
			}
		}
	}
}

// One member of another cluster or founding does not keep a newcomer from the cluster of the majority.
func TestNewcomerJoinsTheMajority(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: []string{"b", "c", "d", "e"}, Listed: true}
	for _, stranger := range []Identity{{Cluster: 2}, founded(2, "a")} {
		answers := append(running(true, nil), Answer{From: "d", Status: Status{Identity: Identity{Cluster: ours}}}, Answer{From: "e", Status: Status{Identity: stranger, Leads: 99}})
		if v := Decide(Directory{}, s, answers); v.Action != Join || v.Leader != "b" {
			t.Errorf("beside %+v the verdict is %+v", stranger, v)
		}
	}
}

// With the flags of its original, a copy is a drill if the original answers at the stored URL. A member without these flags
// is in its place if it finds itself there.
func TestForceInPlace(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: urls[1:], Force: true, Attempt: 5}
	if v := Decide(stored(1, "a"), s, append(running(true, nil), Answer{From: "a", Status: Status{Identity: founded(1, "a")}})); v.Action != Serve {
		t.Errorf("beside the original: %+v", v)
	}
	s.URLs, s.Peers = []string{"localhost"}, nil
	if v := Decide(stored(1, "a"), s, append(running(true, nil), Answer{From: "a", Status: Status{Attempt: 5}})); v.Record == "" {
		t.Errorf("without an advertised URL: %+v", v)
	}
}

// Members that start at the same time know each other only by the answers that they give while they start.
func TestStartingTogether(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: urls[1:], Listed: true, Attempt: 5}
	starting := Answer{From: "b", Status: Status{Identity: Identity{Cluster: 0x51}, Attempt: 6}}
	if v := Decide(single("localhost"), s, []Answer{starting}); v.Record == "" || !strings.Contains(v.Why, "exactly one member") {
		t.Errorf("two restored members: %+v", v)
	}
	s.Force, starting.Cluster = true, ours
	for _, b := range []Answer{starting, running(false, nil)[0]} {
		for _, b.Forces = range []bool{false, true} {
			if v := Decide(stored(1, "a"), s, []Answer{b}); (v.Record != "") != b.Forces {
				t.Errorf("forced beside %+v: %+v", b, v)
			}
		}
	}
	forced := with(stored(1, "a"), func(d *Directory) { d.Forced, d.Members = true, d.Members[:1] })
	if v := Decide(forced, s, running(true, func(a *Answer) { a.Removed = []ID{idOf("a")} })); v.Action != Serve || v.Why == "" {
		t.Errorf("two members that were forced apart: %+v", v)
	}
}

// A newcomer without data asks for a new admission if no leader has it as a member. One with data never does that.
func TestDroppedNewcomer(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: urls[1:], Listed: true}
	newcomer := Directory{Identity: Identity{Cluster: ours, Member: 9, Incarnation: 10, NoData: true}}
	hasIt := func(a *Answer) { a.Members = append(a.Members, Member{ID: 9, IsLearner: true}) }
	secondLeader := with(running(true, hasIt), func(all *[]Answer) { (*all)[1].Cluster, (*all)[1].Leads = 7, 1 })
	for name, c := range map[string]struct {
		answers []Answer
		want    Action
	}{
		"its leader":              {running(true, hasIt), Serve},
		"its leader and another":  {secondLeader, Serve},
		"followers that lag":      {running(false, nil), Serve},
		"a leader without it":     {running(true, nil), Join},
		"the leader of a restore": {running(true, func(a *Answer) { a.Cluster = 7 }), Join},
		"nobody":                  {running(false, silent), Serve},
	} {
		if v := Decide(newcomer, s, c.answers); v.Action != c.want {
			t.Errorf("beside %s: %+v", name, v)
		}
		if v := Decide(with(newcomer, func(d *Directory) { d.NoData = false }), s, c.answers); v.Action != Serve {
			t.Errorf("with data beside %s: %+v", name, v)
		}
	}
}

// Newcomers without data do not keep each other from joining the only cluster that has any.
func TestNewcomersAreNoCluster(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: []string{"b", "c", "d"}, Listed: true}
	for noData, want := range map[bool]Action{true: Join, false: Wait} {
		waiting := Answer{From: "d", Status: Status{Identity: Identity{Cluster: 7, NoData: noData}}}
		if v := Decide(Directory{}, s, append(running(true, nil), waiting)); v.Action != want {
			t.Errorf("beside a waiting member of another cluster (without data: %v): %+v", noData, v)
		}
	}
}
