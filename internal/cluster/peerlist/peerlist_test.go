package peerlist

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"holdfast/internal/config"
)

// TestDecideInEveryState gives member a of three every pledge and every pair of answers.
func TestDecideInEveryState(t *testing.T) {
	list, longer := []string{"a", "b", "c"}, []string{"a", "b", "c", "d"}
	ours, id := genesis("t", list, "a")
	other, _ := genesis("t", longer, "a")
	kinds := map[string]answer{
		"silent":        {err: errors.New("timeout")},
		"empty":         {Status: Status{Planned: ours}},
		"pledged":       {Status: Status{Planned: ours, Pledged: ours}},
		"pledged other": {Status: Status{Planned: ours, Pledged: other}},
		"other list":    {Status: Status{Planned: other, Pledged: ours}},
		"alias":         {Status: Status{URL: "a", Planned: ours, Pledged: ours}},
		"follows":       {Status: Status{Cluster: ours}},
		"leads":         {Status: Status{Cluster: ours, Leads: 2}},
		"knows a":       {Status: Status{Cluster: ours, Ran: []ID{id}}},
		"removed a":     {Status: Status{Cluster: ours, Leads: 3, Removed: []ID{id}}},
		"foreign":       {Status: Status{Cluster: 7, Leads: 9}},
	}
	for b := range kinds {
		for c := range kinds {
			for _, own := range [][]string{nil, list, longer} {
				v := view{self: "a", token: "t", list: list, pledge: own}
				for i, kind := range []string{b, c} {
					a := kinds[kind]
					if a.from = list[i+1]; a.URL == "" {
						a.URL = a.from
					}
					v.answers = append(v.answers, a)
				}
				both := func(of ...string) bool { return slices.Contains(of, b) && slices.Contains(of, c) }
				either := func(of ...string) bool { return slices.Contains(of, b) || slices.Contains(of, c) }
				pledged, want := slices.Equal(own, list), wait
				switch {
				case pledged && (both("pledged") || either("follows", "leads") && !either("knows a", "removed a", "foreign")):
					want = found
				case !pledged && both("empty", "pledged", "pledged other"):
					want = pledge
				case either("foreign") && either("follows", "leads", "knows a", "removed a"):
				case either("leads", "removed a", "foreign"):
					want = join
				}
				d := decide(v)
				if d.action != want || (d.why == "") == (want == wait) || b == "silent" && !either("foreign") && want == wait && !strings.Contains(d.why, "b (timeout)") {
					t.Errorf("with the pledge %v and the answers %q and %q: %+v, not action %d", own, b, c, d, want)
				}
			}
		}
	}
}

// One member of another cluster does not keep a newcomer from the cluster of the majority.
func TestNewcomerJoinsTheMajority(t *testing.T) {
	v := view{self: "a", list: []string{"a", "b", "c", "d", "e"}, answers: []answer{
		{Status{Cluster: 1, Leads: 2}, "b", nil}, {Status{Cluster: 1, Leads: 3}, "c", nil}, {Status{Cluster: 1}, "d", nil}, {Status{Cluster: 2, Leads: 9}, "e", nil}}}
	if d := decide(v); d.action != join || d.leader != "c" {
		t.Errorf("the decision is %+v", d)
	}
}

// The file is reached through links that are swapped, as in a volume of a ConfigMap.
func TestSourceFollowsItsFile(t *testing.T) {
	dir := t.TempDir()
	write := func(text string) {
		version, err := os.MkdirTemp(dir, "version")
		err = errors.Join(err, os.WriteFile(filepath.Join(version, "peers"), []byte(text), 0o600), os.Symlink(version, filepath.Join(dir, "next")),
			os.Rename(filepath.Join(dir, "next"), filepath.Join(dir, "..data")))
		if err != nil {
			t.Fatal(err)
		}
	}
	c := &config.Config{PeersFile: filepath.Join(dir, "peers")}
	if _, err := NewSource(c, vfs.Default, zap.NewNop()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	write("b # the second\r\na,\n")
	if err := os.Symlink("..data/peers", c.PeersFile); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		s, err := NewSource(c, vfs.Default, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		expect := func(hosts, problem string) {
			t.Helper()
			urls, err := s.URLs()
			got := strings.NewReplacer("https://", "", ":2380", "").Replace(strings.Join(urls, " "))
			if got != hosts || (err == nil) != (problem == "") || err != nil && !strings.Contains(err.Error(), problem) {
				t.Errorf("the list is %q (%v), not %q (%s)", got, err, hosts, problem)
			}
			<-time.After(SettleTime)
		}
		expect("", "a second time")
		expect("a b", "")
		write("a") // a file that is being written
		expect("a b", "")
		write("a,b,c")
		expect("a b", "")
		expect("a b c", "")
		write("")
		expect("a b c", "at least one")
		write(strings.Repeat(" ", config.MaxPeersFileBytes) + "a")
		expect("a b c", "larger than")
	})
}
