package doctor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
)

// troubles are lines that a member of a random cluster may have in its metrics. PEER stands for a random member.
var troubles = []string{
	`holdfast_health_fault{fault="log-stalled"} 1`,
	`holdfast_health_fault{fault="disk-full"} 1` + "\nholdfast_disk_free_bytes 1000",
	"holdfast_quarantined 1",
	"holdfast_diverged 1",
	"holdfast_restored 1",
	"holdfast_audit_failing 1",
	"holdfast_observer_lag_seconds 40",
	"holdfast_archive_ahead_revision 9",
	"holdfast_reclaim_missing_bytes 7310000",
	"holdfast_machine_version 1\nholdfast_machine_version_supported 2",
	`holdfast_setting{name="unsafe-no-fsync"} 1`,
	`holdfast_space_left_seconds{limit="disk"} 600`,
	"holdfast_recent_log_sync_observations 200\nholdfast_recent_log_sync_p99_seconds 0.5",
	`holdfast_peer_foreign{To="PEER"} 1`,
	`holdfast_peer_detour{To="PEER"} 1`,
	`holdfast_peer_clock_offset_seconds{To="PEER"} 5`,
	`holdfast_peer_moved{To="PEER",urls="http://new.example:2380"} 1`,
	`holdfast_peer_urls_unrecorded{urls="http://new.example:2380"} 1`,
}

// A world is a random cluster with troubles, and a client that asks it.
type world struct {
	model
	given    []string // the client's endpoints
	reporter modelMember
	peerList bool
	alarms   []*holdfastpb.OverviewAlarm
	of       map[uint64]*traits
}

// traits are what a member of a world has besides its place in the model.
type traits struct {
	url      string // that it advertises; empty if it has never run
	metrics  string
	observer bool
	unready  bool
	starting bool // it does not run in the model, but is connected to the members of its side
	refuses  bool // it shows the client only its metrics
}

func randomWorld(seed uint64) *world {
	r := rand.New(rand.NewPCG(seed, 1))
	w := &world{model: randomModel(r), peerList: r.IntN(2) == 0, of: map[uint64]*traits{}}
	r.Shuffle(len(w.model), func(i, j int) { w.model[i], w.model[j] = w.model[j], w.model[i] })
	if r.IntN(2) == 0 { // no partition
		for i := range w.model {
			w.model[i].side = 0
		}
	}
	anyone := func() modelMember { return w.model[r.IntN(len(w.model))] }
	w.model[0].running = true
	w.reporter, w.given = w.model[0], []string{w.model[0].url(), anyone().url()}[:1+r.IntN(2)]
	w.given = slices.Compact(w.given)
	for _, m := range w.model {
		t := &traits{url: m.url(), observer: m.learner && r.IntN(2) == 0, unready: r.IntN(12) == 0}
		t.refuses = r.IntN(12) == 0
		if kind := r.IntN(8); !m.running {
			t.starting = kind < 3
			if kind == 3 && !slices.Contains(w.given, t.url) {
				t.url = ""
			}
		}
		for r.IntN(4) == 0 {
			t.metrics += strings.ReplaceAll(troubles[r.IntN(len(troubles))], "PEER", fmt.Sprint(anyone().id)) + "\n"
		}
		w.of[m.id] = t
	}
	if a, b := anyone().id, anyone().id; a != b && r.IntN(4) == 0 {
		w.of[a].metrics += fmt.Sprintf("holdfast_peer_link_lost{To=\"%x\"} 1\n", b)
		w.of[b].metrics += fmt.Sprintf("holdfast_peer_link_lost{To=\"%x\"} 1\n", a)
	}
	if r.IntN(6) == 0 {
		w.alarms = []*holdfastpb.OverviewAlarm{{Member: anyone().id, Type: int32(1 + r.IntN(2))}}
	}
	return w
}

// overview returns what a running member knows.
func (w *world) overview(of modelMember) *holdfastpb.OverviewResponse {
	o := w.model.overview(of)
	o.PeerList, o.Alarms = w.peerList, w.alarms
	for i, r := range o.Members {
		m, t := w.model[i], w.of[r.Member.Id]
		r.Member.ClientUrls, r.Member.IsObserver = strings.Fields(t.url), t.observer
		r.Member.PeerUrls = []string{fmt.Sprintf("http://m%d.example:2380", m.id)}
		if s := (*pb.StatusResponse)(statusOf(r)); s != nil {
			if r.Metrics = t.metrics + "holdfast_is_observer 0\n"; t.observer {
				r.Metrics = t.metrics + "holdfast_is_observer 1\n"
				s.Leader = w.leader(m.side)
			}
			if t.unready {
				r.Unready = append(r.Unready, "serializable_read failed: slow")
			}
			r.Status, _ = proto.Marshal(s)
		} else if m.side == of.side && t.starting {
			r.Connected, r.Error = true, "this member is still starting"
		}
	}
	return o
}

// answer fills in what the client learns at an endpoint. Each member listens at the URL of the model.
func (w *world) answer(p *probe) {
	p.address, _ = parseEndpoint(p.endpoint, false)
	i := slices.IndexFunc(w.model, func(m modelMember) bool { return m.url() == p.endpoint })
	if i < 0 || !w.model[i].running || !w.model[i].reachable {
		p.err = errors.New("refused")
		return
	}
	if m := w.model[i]; w.of[m.id].refuses {
		p.denied = []string{"its status"}
		led := fmt.Sprintln("etcd_server_has_leader", min(w.leader(m.side), 1))
		p.metrics = readMetrics(parseMetrics(w.of[m.id].metrics + led))
	} else {
		p.state = readOverview(w.overview(m))
	}
}

// examine returns the summary of status, or of doctor.
func (w *world) examine(quick bool) *Summary {
	return summarize(&facts{cluster: explore(w.given, quick, w.answer), limits: DefaultLimits()})
}

// summaries returns those of status, doctor and the console.
func (w *world) summaries() []*Summary {
	return []*Summary{w.examine(true), w.examine(false), Summarize(w.overview(w.reporter), nil)}
}

// TestRecordedVerdicts notices each change of a verdict. A line of the file has a seed, and for status, doctor and the
// console the health, the finding to act on first, and all findings. An equals sign repeats the previous column.
func TestRecordedVerdicts(t *testing.T) {
	t.Parallel()
	const path = "testdata/verdicts.txt"
	var got []string
	for seed := range uint64(400) {
		line, previous := fmt.Sprint(seed), ""
		for _, s := range randomWorld(seed).summaries() {
			text := strings.TrimSpace(fmt.Sprintf("%s %s: %s", s.Verdict.Health, s.Verdict.Finding, idsOf(s)))
			if text == previous {
				line += " | ="
			} else {
				line += " | " + text
			}
			previous = text
		}
		got = append(got, line)
	}
	if *rewrite {
		if err := os.WriteFile(path, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	recorded, err := os.ReadFile(path)
	want := strings.Split(strings.TrimSpace(string(recorded)), "\n")
	if err != nil || len(want) != len(got) {
		t.Fatalf("%s has %d lines: %v", path, len(want), err)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("if the change is right, run this test with -rewrite\nrecorded: %s\nnow:      %s", want[i], got[i])
		}
	}
}
