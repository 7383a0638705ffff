package doctor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
)

// modelMember is a member of a modelled cluster. Members on the same side reach each other.
type modelMember struct {
	id               uint64
	learner, running bool
	side             int
	reachable        bool // by the client
	term, index      uint64
}

func (m modelMember) name() string { return fmt.Sprint("m", m.id) }
func (m modelMember) url() string  { return fmt.Sprintf("http://m%d.example:2379", m.id) }

type model []modelMember

func randomModel(r *rand.Rand) (c model) {
	voters, sides, deaths := 1+r.IntN(7), 1+r.IntN(3), r.Float64()
	for i := range voters + r.IntN(3) {
		c = append(c, modelMember{uint64(i + 1), i >= voters, r.Float64() > deaths/2, r.IntN(sides), r.IntN(8) > 0, 1 + r.Uint64N(2), 10 + r.Uint64N(5)})
	}
	return c
}

// leader returns the leader of a side, or 0 if the side has no majority.
func (c model) leader(side int) (id uint64) {
	voters, here := 0, 0
	for _, m := range c {
		if m.learner {
			continue
		}
		if voters++; m.running && m.side == side {
			here, id = here+1, m.id
		}
	}
	if here <= voters/2 {
		return 0
	}
	return id
}

// overview returns what a running member knows.
func (c model) overview(of modelMember) *holdfastpb.OverviewResponse {
	o := &holdfastpb.OverviewResponse{Header: &holdfastpb.ResponseHeader{ClusterId: 7, MemberId: of.id}, ClientCertificates: true, FollowState: "alone"}
	for _, m := range c {
		r := &holdfastpb.MemberReport{Member: &holdfastpb.Member{Id: m.id, Name: m.name(), ClientUrls: []string{m.url()}, IsLearner: m.learner}}
		o.Members = append(o.Members, r)
		if !m.running || m.side != of.side {
			r.Error = "unreachable"
			continue
		}
		s := &pb.StatusResponse{Header: &pb.ResponseHeader{ClusterId: 7, MemberId: m.id}, Leader: c.leader(m.side), IsLearner: m.learner, RaftIndex: 10, RaftAppliedIndex: 10}
		if s.Leader == 0 {
			r.Unready = []string{"linearizable_read failed: no leader"}
		}
		if s.Leader == 0 && m.learner {
			s.Leader = 1 // a learner never forgets its leader
		}
		r.Status, _ = proto.Marshal(s)
		r.Details = &holdfastpb.MemberDetails{LastTerm: m.term, LastIndex: m.index}
	}
	return o
}

// examine returns the summary for a client with one endpoint.
func (c model) examine(given modelMember, quick bool) *Summary {
	w := &world{model: c, given: []string{given.url()}, of: map[uint64]*traits{}}
	for _, m := range c {
		w.of[m.id] = &traits{url: m.url()}
	}
	return w.examine(quick)
}

// TestVerdictAgainstModel checks the verdict in clusters with random deaths and partitions.
func TestVerdictAgainstModel(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	seen := map[string]int{}
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := randomModel(r)
		given := c[r.IntN(len(c))]
		if !given.running || !given.reachable {
			continue
		}
		known := slices.DeleteFunc(slices.Clone(c), func(m modelMember) bool { // the members that the client can learn of
			return !m.running || !slices.ContainsFunc(c, func(via modelMember) bool { return via.running && via.reachable && via.side == m.side })
		})
		quorum := slices.ContainsFunc(known, func(m modelMember) bool { return c.leader(m.side) != 0 })
		whole := !slices.ContainsFunc(c, func(m modelMember) bool { return m.running && m.side != given.side })
		status, doctor, console := c.examine(given, true).Verdict, c.examine(given, false).Verdict, Summarize(c.overview(given), nil).Verdict
		fail := func(what string) {
			t.Helper()
			t.Fatalf("seed %d: %s\nfrom %s of %+v\nstatus: %+v\ndoctor: %+v\nconsole: %+v", seed, what, given.name(), c, status, doctor, console)
		}
		seen[status.Finding]++
		advice := fmt.Sprint(status.Steps)
		if quorum == (status.Health == Unavailable) || (c.leader(given.side) != 0) == (console.Health == Unavailable) {
			fail("the health does not match the quorum")
		}
		if status.Health.ExitCode() < 2 != (len(known) == len(c) && whole) {
			fail("the exit code does not tell whether all members are up and connected")
		}
		if status.Health.ExitCode() == 2 && (doctor.Health != status.Health || !reflect.DeepEqual(doctor.Steps, status.Steps)) {
			fail("status and doctor disagree")
		}
		inConsole := status // a sentence about a member has its name there, in place of its endpoint
		if status.Finding == "member-silent" || status.Finding == "no-leader" {
			inConsole.Sentence = console.Sentence
		}
		if whole && (console.Health.ExitCode() == 2 || status.Health.ExitCode() == 2) && !reflect.DeepEqual(console, inConsole) {
			fail("status and the console disagree without a partition")
		}
		for _, m := range known {
			if strings.Contains(advice, "member replace "+m.name()) || !quorum && strings.Contains(advice, "member replace") {
				fail("it advises to replace a member that runs, or without a quorum")
			}
		}
		if !strings.Contains(advice, "--force-new-cluster") {
			continue
		}
		best := slices.MaxFunc(known, func(a, b modelMember) int {
			return slices.Compare([]uint64{a.term, a.index}, []uint64{b.term, b.index})
		})
		if quorum || !strings.Contains(advice, fmt.Sprintf("%s has the highest: %d.", best.name(), best.index)) {
			fail("--force-new-cluster is advised with a quorum, or not for " + best.name())
		}
	}
	for _, id := range []string{"", "no-quorum", "no-leader", "member-silent"} {
		if seen[id] < 10 {
			t.Errorf("the model rarely leads to the finding %q: %v", id, seen)
		}
	}
}

// TestVerdictOfOverview checks the advice and the facts for states of a cluster of three that need no lost member.
func TestVerdictOfOverview(t *testing.T) {
	t.Parallel()
	type overview = holdfastpb.OverviewResponse
	lose := func(o *overview, i int) { o.Members[i].Status, o.Members[i].Error = nil, "unreachable" }
	certificate := func(peer bool, left time.Duration, renews bool) func(*overview) {
		return func(o *overview) {
			o.Members[1].Details.Certificates = []*holdfastpb.MemberCertificate{{Peer: peer, NotAfter: time.Now().Add(left).Unix(), Renews: renews}}
		}
	}
	const receiving = "this member is still starting: receiving a snapshot from member 1: 1.2 MiB so far" // as in 0.7.0
	for name, x := range map[string]struct {
		change      func(*overview)
		health      Health
		has, hasNot string
	}{
		"well":                {func(*overview) {}, Healthy, "All 3 voting members are up.", "holdfast"},
		"lost, with --peers":  {func(o *overview) { lose(o, 1); o.PeerList = true }, Degraded, "same --peers and an empty data directory", "member replace"},
		"lost, with one name": {func(o *overview) { lose(o, 1); o.Members[1].Member.Name = "m1" }, Degraded, "member replace 2 ", "member replace m1"},
		"an odd name":         {func(o *overview) { lose(o, 1); o.Members[1].Member.Name = "a\x1b[2J; rm" }, Degraded, "member replace $'", "\x1b"},
		"a slow report":       {func(o *overview) { lose(o, 1); o.Members[1].Connected = true }, Warnings, "All 3", "replace"},
		"no room for a snapshot": {func(o *overview) {
			lose(o, 1)
			o.Members[1].Connected, o.Members[1].Error = true, WaitsForRoom+"5 free"
		}, Degraded, "m2 has run out of space or inodes (5 free)", "nothing can be written"},
		"no room for a snapshot, and another member lost": {func(o *overview) {
			lose(o, 1)
			lose(o, 2)
			o.Members[1].Connected, o.Members[1].Error = true, WaitsForRoom+"5 free"
		}, Unavailable, "nothing can be written", "has a quorum"},
		"the advice when writes depend on a member without room": {func(o *overview) {
			lose(o, 1)
			lose(o, 2)
			o.Members[1].Connected, o.Members[1].Error = true, WaitsForRoom+"5 free"
		}, Unavailable, "If other members are down, start them", "when the stall ends"},
		"a starting member receives a snapshot": {func(o *overview) {
			lose(o, 1)
			o.Members[1].Connected, o.Members[1].Error = true, receiving
		}, Warnings, "All 3", "nothing can be written"},
		"writes wait for the snapshot of a starting member": {func(o *overview) {
			lose(o, 1)
			lose(o, 2)
			o.Members[1].Connected, o.Members[1].Error = true, receiving
		}, Unavailable, "nothing can be written", "has a quorum"},
		"a learner that catches up": {func(o *overview) {
			s := statusOf(o.Members[1])
			s.IsLearner = true
			o.Members[1].Status, _ = proto.Marshal((*pb.StatusResponse)(s))
			o.Members[1].Unready = []string{"linearizable_read failed: context deadline exceeded"}
		}, Warnings, "not-ready", "no-leader"},
		"the only voter is damaged": {func(o *overview) {
			o.Members[0].Metrics = "holdfast_quarantined 1\n"
			o.Members[1].Member.IsLearner, o.Members[2].Member.IsLearner = true, true
		}, Degraded, "needs another voter", "member repair"},
		"a fence":             {func(o *overview) { o.Fences = []uint64{99} }, Degraded, "holdfast follow status", "repair"},
		"a peer certificate":  {certificate(true, -time.Hour, false), Degraded, "--peer-cert-file", "--cert-file"},
		"a certificate":       {certificate(false, 100*time.Hour, false), Warnings, "in 4 days (client certificate of m2)", "--peer-cert-file"},
		"one that is renewed": {certificate(false, 100*time.Hour, true), Healthy, "renewed automatically", "expires"},
		"a backup":            {func(o *overview) { o.BackupRevision, o.BackupTime = 8, time.Now().Unix()-7300 }, Healthy, "up to revision 8, which was written 2.0 hours ago", "none known"},
		"following": {func(o *overview) {
			o.FollowState, o.Members[2].Metrics = "following", "holdfast_follow_behind_revisions 12\n"
		}, Healthy, "yes, 12 revisions behind the source", "holdfast"},
		"an archive": {func(o *overview) {
			o.Archive, o.Members[2].Metrics = true, fmt.Sprint("holdfast_archive_revision 9\nholdfast_archive_time_seconds ", time.Now().Unix()-630)
		}, Warnings, "up to revision 9, current 10 minutes ago", "Archive off"},
		"an archive that has not answered": {func(o *overview) {
			o.Archive = true
		}, Healthy, "or not read yet", "failing"},
		"an archive that fails since the start": {func(o *overview) {
			o.Archive, o.Members[2].Metrics = true, "holdfast_archive_failing 1\n"
		}, Warnings, "failing; its last revision is unknown", "empty so far"},
	} {
		c := model{{id: 1, running: true}, {id: 2, running: true}, {id: 3, running: true}}
		o := c.overview(c[0])
		x.change(o)
		s := Summarize(o, nil)
		if text := fmt.Sprint(s.Verdict, s.Facts); s.Verdict.Health != x.health || !strings.Contains(text, x.has) || strings.Contains(text, x.hasNot) {
			t.Errorf("%s: want %s with %q and without %q, got %s", name, x.health, x.has, x.hasNot, text)
		}
	}
	c := model{{id: 1, running: true}, {id: 2}, {id: 3}}
	o := c.overview(c[0])
	o.PeerList = true
	if text := fmt.Sprint(Summarize(o, nil).Verdict); !strings.Contains(text, "again with their old data") ||
		strings.Contains(text, "member add") {
		t.Errorf("a lost majority with --peers: %s", text)
	}
}

// TestSurvivorsThatCannotBeCompared: the advice for a lost majority names the survivors that it has left out.
func TestSurvivorsThatCannotBeCompared(t *testing.T) {
	t.Parallel()
	const held = "holdfast_quarantined 1\n"
	type reports = []*holdfastpb.MemberReport
	for name, x := range map[string]struct {
		change      func(reports)
		has, hasNot string
	}{
		"one in quarantine": {func(m reports) { m[1].Metrics = held }, "m1 has the highest: 10. Do not use a member in quarantine: m2.", "restore"},
		"all in quarantine": {func(m reports) { m[0].Metrics, m[1].Metrics = held, held }, "holdfast restore", "with --force-new-cluster"},
		"one without a report": {func(m reports) { m[1].Status, m[1].Error, m[1].Connected = nil, "starting", true },
			"The index of m2 is not known yet and may be higher", "restore"},
	} {
		c := model{{id: 1, running: true, index: 10}, {id: 2, running: true, index: 20}, {id: 3}, {id: 4}, {id: 5}}
		o := c.overview(c[0])
		x.change(o.Members)
		if v := Summarize(o, nil).Verdict; v.Finding != "no-quorum" || !strings.Contains(fmt.Sprint(v.Steps), x.has) || strings.Contains(fmt.Sprint(v.Steps), x.hasNot) {
			t.Errorf("%s: want %q and not %q, got %+v", name, x.has, x.hasNot, v)
		}
	}
}

// TestDivergedMember: the verdict names a member that is ahead of its leader, and does not blame the others for
// lagging.
func TestDivergedMember(t *testing.T) {
	t.Parallel()
	c := model{{id: 1, running: true, index: 10}, {id: 2, running: true, index: 10}, {id: 3, running: true, index: 1e6}}
	o := c.overview(c[0])
	o.Members[2].Metrics = "holdfast_diverged 1\n"
	s := Summarize(o, nil)
	expect(t, s.Findings, "diverged",
		"The member m3 has committed writes that a leader lacks, so it neither serves nor votes.")
	absent(t, s.Findings, "member-lagging", "quarantined")
	if s.Verdict.Finding != "diverged" || s.Members[0].Behind != 0 || s.Members[2].Role != "diverged" {
		t.Errorf("%+v", s)
	}
}

// TestQuarantineBlocksElection: two of three members run, but elect nobody if the one in quarantine has the longer log.
func TestQuarantineBlocksElection(t *testing.T) {
	t.Parallel()
	for index, blocked := range map[uint64]bool{9: false, 10: false, 11: true} {
		c := model{{id: 1, running: true, index: 10}, {id: 2, running: true, index: index}, {id: 3}}
		o := c.overview(c[0])
		o.Members[1].Metrics = "holdfast_quarantined 1\n"
		for _, m := range o.Members[:2] {
			s := statusOf(m)
			s.Leader = 0
			m.Status, _ = proto.Marshal((*pb.StatusResponse)(s))
		}
		v := Summarize(o, nil).Verdict
		if text := fmt.Sprint(v.Steps); v.Health != Unavailable || blocked != (strings.Contains(text, "Bring m3 back") && strings.Contains(text, "m1 has the highest")) {
			t.Errorf("with the index %d: %+v", index, v)
		}
	}
}

// TestWithoutOverview: members of earlier releases have no overview, and are asked through etcd's API.
func TestWithoutOverview(t *testing.T) {
	t.Parallel()
	examine := func(auth *clientv3.AuthConfig, endpoints ...string) *Summary {
		t.Helper()
		s, err := Cluster(within(t), Options{Spec: clientv3.ConfigSpec{Endpoints: endpoints, Secure: &clientv3.SecureConfig{InsecureTransport: true}, Auth: auth, DialTimeout: waitTimeout}, Timeout: waitTimeout, Quick: true})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	a, b := pair(t, func(a, b *stub) {})
	if s := examine(nil, a.url, b.url); s.Verdict.Health != Healthy || len(s.Members) != 2 || s.Facts[1].Text != notReported {
		t.Errorf("two members that are well: %+v", s)
	}
	a, _ = pair(t, func(a, _ *stub) { a.open, a.fails = false, "/etcdserverpb.Auth/Authenticate" })
	s := examine(&clientv3.AuthConfig{Username: "root", Password: "r"}, a.url)
	if absent(t, s.Findings, "login-failed"); s.Verdict.Health != Unknown || !strings.Contains(s.Verdict.Sentence, "could not check the password") {
		t.Errorf("a login that times out: %+v", s)
	}
}

// TestFrozenMember: a stopped process still accepts connections. It is given up after two questions, not after all of them.
func TestFrozenMember(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	at := l.Addr().String()
	s, err := Cluster(within(t), Options{Spec: clientv3.ConfigSpec{Endpoints: []string{at}, Secure: &clientv3.SecureConfig{InsecureTransport: true}}, Timeout: time.Second, Quick: true})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, s.Findings, "member-silent", "The member at "+at+" does not answer: it accepts connections, but sends nothing.")
}

// TestMigrationVerdicts: a fence is told from damage by its id, and a lost source is an outage only if reads fail.
func TestMigrationVerdicts(t *testing.T) {
	t.Parallel()
	c := model{{id: 1, running: true}}
	for id, want := range map[uint64]string{command.FenceOf(7<<40, 3): "fenced", 0: "alarm-corrupt", 1: "alarm-corrupt", 0x8e9e05c52164694d: "alarm-corrupt"} {
		o := c.overview(c[0])
		o.Alarms = []*holdfastpb.OverviewAlarm{{Member: id, Type: int32(pb.AlarmType_CORRUPT)}}
		if v := Summarize(o, nil).Verdict; v.Finding != want {
			t.Errorf("the alarm of %x: %+v", id, v)
		}
		provoked.Store(want, true)
	}
	o := c.overview(c[0])
	o.FollowState, o.Members[0].Metrics = "following", "holdfast_follow_failing 1\n"
	absent(t, Summarize(o, nil).Findings, "source-silent")
	o.Members[0].Unready = []string{"linearizable_read failed: context deadline exceeded"}
	expect(t, Summarize(o, nil).Findings, "source-silent",
		"This cluster cannot reach the source that it follows: nothing can be written, and only serializable reads are answered.")
	o.Members[0].Details.Reasons = map[string]string{"follow-fails": "connection refused"}
	if v := Summarize(o, nil).Verdict; !strings.Contains(v.Sentence, "The reason: connection refused.") {
		t.Errorf("the verdict lacks the member's reason: %+v", v)
	}
}

// A member that cannot serve refuses the requests of a login, so only its metrics are known.
func TestFaultOfMemberThatRefusesLogin(t *testing.T) {
	t.Parallel()
	for fault, want := range map[string]string{"disk-full": "member-disk-full", "log-stalled": "member-stalled"} {
		text := fmt.Sprintf("etcd_server_has_leader 1\nholdfast_health_fault{fault=%q} 1\n", fault)
		p := answered("http://m1.example:2379", 1, text)
		p.status, p.err = nil, errors.New("unavailable")
		v := summarize(factsOf(p)).Verdict
		if v.Health != Degraded || v.Finding != want {
			t.Errorf("%s: the verdict is %+v", fault, v)
		}
	}
}
