package doctor

import (
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
)

// This file and readmetrics.go turn what members send into typed facts. No other code reads a member's prose (Y8).
// An overview is what one member knows about its cluster: its own report, and those of the members that it reaches.

// state is what a member says about itself. Without a status it has at most metrics.
type state struct {
	status      *clientv3.StatusResponse
	metrics     metrics
	readiness   readiness
	alarms      []*pb.AlarmMember
	authEnabled tristate
	asksForCert bool // it requests client certificates

	// Only Holdfast has these. overview is nil unless the member has given it to the doctor itself.
	overview *holdfastpb.OverviewResponse
	release  string
	details  *holdfastpb.MemberDetails
}

// readOverview returns the state of the member that has made an overview.
func readOverview(overview *holdfastpb.OverviewResponse) state {
	s := readReport(ownReport(overview), overview)
	s.overview = overview
	return s
}

// readReport returns the state in a report, with the alarms of the overview that contains it. It is empty if the report
// has no status. A fence, which stops writes during a migration, becomes a CORRUPT alarm.
func readReport(r *holdfastpb.MemberReport, overview *holdfastpb.OverviewResponse) state {
	status := statusOf(r)
	if status == nil {
		return state{}
	}
	s := state{status: status, metrics: readMetrics(parseMetrics(r.Metrics)), readiness: readReadiness(r.Unready),
		authEnabled: tristateOf(overview.AuthEnabled), asksForCert: overview.ClientCertificates,
		release: r.Release, details: r.Details}
	for _, a := range overview.Alarms {
		s.alarms = append(s.alarms, &pb.AlarmMember{MemberID: a.Member, Alarm: pb.AlarmType(a.Type)})
	}
	for _, id := range overview.Fences {
		s.alarms = append(s.alarms, &pb.AlarmMember{MemberID: id, Alarm: pb.AlarmType_CORRUPT})
	}
	return s
}

// reportIn returns the report about the member with an id, or nil.
func reportIn(overview *holdfastpb.OverviewResponse, id uint64) *holdfastpb.MemberReport {
	for _, r := range overview.GetMembers() {
		if r.GetMember().GetId() == id {
			return r
		}
	}
	return nil
}

// ownReport returns the report of the member that has made an overview, or nil.
func ownReport(overview *holdfastpb.OverviewResponse) *holdfastpb.MemberReport {
	return reportIn(overview, overview.GetHeader().GetMemberId())
}

// statusOf returns the status in a report, or nil if it has none.
func statusOf(r *holdfastpb.MemberReport) *clientv3.StatusResponse {
	s := new(pb.StatusResponse)
	if proto.Unmarshal(r.GetStatus(), s) != nil || s.Header == nil {
		return nil
	}
	return (*clientv3.StatusResponse)(s)
}

// hearsay is what a member says about another one. The zero value means that no overview mentions that one.
type hearsay struct {
	reported    bool
	hasStatus   bool
	connected   bool
	cause       string        // why there is no status
	lackingRoom string        // why its disk cannot take the cluster's data, while it starts
	silentFor   time.Duration // 0 if that is unknown
}

// A starting member has no report, so clients match these texts in what it waits for. They must not change.
const (
	// WaitsForRoom precedes the cause why the member's disk cannot take the cluster's data.
	WaitsForRoom = "waiting for disk space: "
	// ReceivesSnapshot precedes the sender and the progress of a snapshot.
	ReceivesSnapshot = "receiving a snapshot from member "
)

// needsSnapshot reports whether the member starts, and waits for a snapshot or for the room for one.
func (h hearsay) needsSnapshot() bool {
	return h.lackingRoom != "" || strings.Contains(h.cause, ReceivesSnapshot)
}

// readHearsay reads a report, which may be nil.
func readHearsay(r *holdfastpb.MemberReport) hearsay {
	_, lackingRoom, _ := strings.Cut(r.GetError(), WaitsForRoom)
	return hearsay{reported: r != nil, hasStatus: statusOf(r) != nil, connected: r.GetConnected(),
		cause: r.GetError(), lackingRoom: lackingRoom, silentFor: time.Duration(r.GetSilentNanoseconds())}
}

// readiness is the outcome of a member's checks of /readyz.
type readiness struct {
	failed    []string
	readFails bool // a linearizable read does
	outdated  bool // the member reaches a quorum, but refuses reads because another cluster has the keys now
}

func readReadiness(failed []string) readiness {
	r := readiness{failed: failed}
	for _, check := range failed {
		r.readFails = r.readFails || strings.HasPrefix(check, "linearizable_read")
		r.outdated = r.outdated || strings.Contains(check, "the keys of this member are out of date")
	}
	return r
}

func (s *state) responded() bool { return s.status != nil }

// hasQuorum reports whether the member knows a leader, and no read has shown that leader to be gone. A voter remembers a
// dead leader for an election timeout, and a learner forever.
func (s *state) hasQuorum() bool {
	if !s.responded() {
		forgets := !s.metrics.isLearner.yes() || s.metrics.isObserver.yes()
		return s.metrics.hasLeader.yes() && forgets
	}
	return s.readiness.outdated || s.status.Leader != 0 && !s.readiness.readFails
}

// leaderless reports whether the member's metrics say that it knows no leader.
func (s *state) leaderless() bool { return s.metrics.hasLeader.no() }

func (s *state) quarantined() bool { return s.metrics.quarantined.yes() }

// diverged reports whether the member has committed entries that a leader lacks. It then takes no part in Raft.
func (s *state) diverged() bool { return s.metrics.diverged.yes() }
