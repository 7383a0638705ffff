package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
)

// An overview is what one member knows about its cluster: its own report, and those of the members that it reaches. It
// needs no quorum. This file asks for overviews and adds them to the facts.

// Summarize derives the summary from an overview alone. connectionFlags are the flags by which a client reaches the
// cluster, for the commands in the advice.
func Summarize(overview *holdfastpb.OverviewResponse, connectionFlags []string) *Summary {
	f := &facts{limits: DefaultLimits(), connectionFlags: connectionFlags, forConsole: true, now: time.Now()}
	f.adopt([]*holdfastpb.OverviewResponse{overview})
	f.addUnreported()
	return summarize(f)
}

// queryOverview asks for the member's overview as the client's user. If there is none, as with etcd, an older release or a
// user who is refused, the caller asks through etcd's API and reports those failures.
func (m *endpointState) queryOverview(ctx context.Context, o *Options) {
	ctx, cancel := context.WithTimeout(ctx, o.overviewTimeout())
	defer cancel()
	m.overview, _ = holdfastpb.NewOverviewClient(m.client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{})
}

// overviewTimeout is the time limit for an overview. The member itself waits three seconds for silent members.
func (o *Options) overviewTimeout() time.Duration { return o.Timeout + 3*time.Second }

// queryWithoutQuorum asks for the member's view of the cluster with the password in the request, because a login needs a quorum.
// Only a member without a quorum serves this. checked reports that it has: then m.overview or m.loginErr is set, and m.client is
// closed.
func (m *endpointState) queryWithoutQuorum(ctx context.Context, o *Options, user, password string) (checked bool) {
	ctx, cancel := context.WithTimeout(ctx, o.overviewTimeout())
	defer cancel()
	overview, err := holdfastpb.NewOverviewClient(m.client.ActiveConnection()).GetWithoutQuorum(ctx, &holdfastpb.OverviewPasswordRequest{User: user, Password: password})
	if err != nil && status.Code(err) != codes.PermissionDenied {
		return false
	}
	if m.overview, m.failed = overview, nil; err != nil {
		m.loginErr = errors.New(status.Convert(err).Message())
	}
	_ = m.client.Close()
	m.client = nil
	return true
}

// ownReport returns the report of the member that has made an overview, or nil.
func ownReport(overview *holdfastpb.OverviewResponse) *holdfastpb.MemberReport {
	for _, r := range overview.GetMembers() {
		if r.GetMember().GetId() == overview.GetHeader().GetMemberId() {
			return r
		}
	}
	return nil
}

// statusOf returns the status in a report, or nil if it has none.
func statusOf(r *holdfastpb.MemberReport) *clientv3.StatusResponse {
	s := new(pb.StatusResponse)
	if proto.Unmarshal(r.GetStatus(), s) != nil || s.Header == nil {
		return nil
	}
	return (*clientv3.StatusResponse)(s)
}

// take copies a member's status, metrics and details from its report r into m, and the cluster's alarms from the overview that
// contains r. It does nothing if the report has no status. A fence, which stops writes during a migration, becomes a CORRUPT
// alarm.
func (m *endpointState) take(r *holdfastpb.MemberReport, overview *holdfastpb.OverviewResponse) {
	s := statusOf(r)
	if s == nil {
		return
	}
	m.id, m.status, m.metrics, m.unready = s.Header.MemberId, s, parseMetrics(r.Metrics), r.Unready
	m.release, m.details, m.authEnabled = r.Release, r.Details, &overview.AuthEnabled
	m.requestsCertificate = m.requestsCertificate || overview.ClientCertificates
	m.alarms = nil
	for _, a := range overview.Alarms {
		m.alarms = append(m.alarms, &pb.AlarmMember{MemberID: a.Member, Alarm: pb.AlarmType(a.Type)})
	}
	for _, id := range overview.Fences {
		m.alarms = append(m.alarms, &pb.AlarmMember{MemberID: id, Alarm: pb.AlarmType_CORRUPT})
	}
}

// hasQuorum reports whether the member knows a leader, and no read has shown that leader to be gone. A voter remembers a
// dead leader for an election timeout, and a learner forever.
func (m *endpointState) hasQuorum() bool {
	if !m.responded() {
		forgets := !m.metrics.on("etcd_server_is_learner") || m.metrics.on("holdfast_is_observer")
		return m.metrics.on("etcd_server_has_leader") && forgets
	}
	return m.outdated() || m.status.Leader != 0 && !slices.ContainsFunc(m.unready, func(check string) bool { return strings.HasPrefix(check, "linearizable_read") })
}

// outdated reports whether the member reaches a quorum, but refuses reads because another cluster has the keys now.
func (m *endpointState) outdated() bool {
	return slices.ContainsFunc(m.unready, func(check string) bool { return strings.Contains(check, "the keys of this member are out of date") })
}

// overviews returns those of all endpoints.
func (f *facts) overviews() (all []*holdfastpb.OverviewResponse) {
	for _, m := range f.endpoints {
		if m.overview != nil {
			all = append(all, m.overview)
		}
	}
	return all
}

// adopt chooses among several members' views of the cluster the one most likely to be current: that of a member with a quorum, or
// else of the one with the highest applied index. A recovered history comes before the one that it has replaced.
// It sets f.overview to that view, and f.members to its member list.
func (f *facts) adopt(overviews []*holdfastpb.OverviewResponse) {
	if len(overviews) == 0 {
		return
	}
	var reporters []*endpointState
	for _, o := range overviews {
		m := &endpointState{overview: o}
		m.take(ownReport(o), o)
		reporters = append(reporters, m)
	}
	rank := func(m *endpointState) []uint64 {
		switch {
		case !m.responded():
			return nil
		case m.replacedAmong(reporters):
			return []uint64{0}
		case m.hasQuorum():
			return []uint64{2}
		}
		return []uint64{1, m.status.RaftAppliedIndex}
	}
	f.overview = slices.MaxFunc(reporters, func(a, b *endpointState) int {
		return slices.Compare(rank(a), rank(b))
	}).overview
	f.members = nil
	for _, r := range f.overview.Members {
		m := r.GetMember()
		f.members = append(f.members, &pb.Member{ID: m.GetId(), Name: m.GetName(), PeerURLs: m.GetPeerUrls(), ClientURLs: m.GetClientUrls(), IsLearner: m.GetIsLearner()})
	}
}

// reportOf returns what is reported about a member, and the overview (one member's view of the cluster) that it comes from. It
// prefers a report that has the member's status, and among equals that in f.overview. Overviews of other clusters are ignored.
// Both results may be nil.
func (f *facts) reportOf(id uint64) (found *holdfastpb.MemberReport, in *holdfastpb.OverviewResponse) {
	for _, overview := range append([]*holdfastpb.OverviewResponse{f.overview}, f.overviews()...) {
		if overview.GetHeader().GetClusterId() != f.overview.GetHeader().GetClusterId() {
			continue
		}
		for _, r := range overview.GetMembers() {
			if r.GetMember().GetId() == id && (found == nil || statusOf(found) == nil && statusOf(r) != nil) {
				found, in = r, overview
			}
		}
	}
	return found, in
}

// addUnreported covers the members that have not answered the doctor themselves, with what other members report about them: their
// status, or why there is none. That goes into the state of the endpoint at which the member was asked, or into a new one if that
// is missing or unreachable.
func (f *facts) addUnreported() {
	for _, member := range f.members {
		r, overview := f.reportOf(member.ID)
		if r == nil || f.stateOf(member.ID) != nil {
			continue
		}
		var at *endpointState // where it was asked
		for _, m := range f.endpoints {
			if !m.responded() && f.memberAt(m) == member && (at == nil || m.err == nil) {
				at = m
			}
		}
		if at != nil && statusOf(r) == nil {
			continue
		}
		if at == nil || at.err != nil {
			// A member is named by where clients reach it, and one that has not published that by where members do.
			a, _ := parseEndpoint(cmp.Or(append(slices.Concat(member.ClientURLs, member.PeerURLs), "member "+nameOf(member))...), false)
			at = &endpointState{address: a, id: member.ID}
			switch {
			case statusOf(r) != nil:
			case r.Older, len(member.ClientURLs) == 0 && !r.Connected: // checkQuorum reports one that has never run
				continue
			case r.Connected:
				at.failed = []failedCheck{{"its status", errors.New(r.Error)}}
			default:
				at.err = errors.New(r.Error)
			}
			f.endpoints = append(f.endpoints, at)
		}
		at.take(r, overview)
		at.relayed = true
	}
}

// memberAt returns the member that m describes: the one with its id, the one for which the doctor has tried the URL, or
// else the only one that advertises the URL. The result is nil for a given URL that several members advertise, such as
// a gateway's or localhost.
func (f *facts) memberAt(m *endpointState) (found *pb.Member) {
	if member := f.member(cmp.Or(m.id, m.advertiserID)); member != nil {
		return member
	}
	for _, member := range f.members {
		if slices.ContainsFunc(member.ClientURLs, m.is) {
			if found != nil {
				return nil
			}
			found = member
		}
	}
	return found
}

// stateOf returns the state of a member whose status is known, or nil.
func (f *facts) stateOf(id uint64) *endpointState {
	for _, m := range f.endpoints {
		if m.responded() && m.id == id {
			return m
		}
	}
	return nil
}

// runs reports whether a member is known to run: it has given its status or its metrics, or is connected to another member.
func (f *facts) runs(member *pb.Member) bool {
	r, _ := f.reportOf(member.ID)
	return f.stateOf(member.ID) != nil || r.GetConnected() || slices.ContainsFunc(f.endpoints, func(m *endpointState) bool {
		return m.refuses() && m.metrics != nil && f.memberAt(m) == member
	})
}
