package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/holdfastpb"
)

// member is all that is known about one member. One that no list has is known by its id, or only by its endpoint.
type member struct {
	id                   uint64 // 0 if it is unknown
	name                 string // empty if it has never run, or is not listed
	handle               string // how a command names it; names need not be unique, and may look like flags
	clientURLs, peerURLs []string
	listed               bool // the adopted view of the cluster has it
	learner, observer    bool // an observer is a learner too, as in etcd's API

	state           // what it says about itself, to the doctor or to another member
	hearsay hearsay // what another member says about its connection to this one

	probe   *probe  // where it has answered the doctor, if only with a refusal; may be nil
	address address // that of probe, or else where it is meant to answer; for the renderer, and for checks of addresses
	shared  bool    // one of its URLs also stands for other members, as a gateway's or localhost does
}

// cluster is the members that probes and overviews have shown.
type cluster struct {
	overview *holdfastpb.OverviewResponse // the adopted view; nil if no member has given one
	members  []*member                    // the listed ones; empty if nobody has told them
	all      []*member                    // also the others, in the order of their probes
	probes   []*probe
	behind   map[*probe]*member // for each probe; an anonymous member if the probe does not tell which one it is
}

// assemble turns probes and overviews into members. It changes neither. No other code relates a URL to a member (Y7).
func assemble(probes []*probe, overviews ...*holdfastpb.OverviewResponse) cluster {
	for _, p := range probes {
		if p.overview != nil {
			overviews = append(overviews, p.overview)
		}
	}
	c := cluster{overview: mostCurrent(overviews), probes: probes, behind: map[*probe]*member{}}
	c.members = membersOf(c.overview, probes)
	for _, p := range probes {
		c.attribute(p)
	}
	for _, m := range c.members {
		report, in := reportOf(m.id, c.overview, overviews)
		m.hearsay = readHearsay(report)
		if relayed := readReport(report, in); !m.responded() && relayed.responded() {
			m.state = relayed
		}
		if !slices.Contains(c.all, m) {
			c.all = append(c.all, m)
		}
	}
	for _, m := range c.all {
		c.identify(m)
	}
	return c
}

// attribute finds the member behind a probe: the one whose id it has heard, or else the only one that advertises the
// URL. A member takes its state from the probe that has heard the most.
func (c *cluster) attribute(p *probe) {
	m := &member{}
	if advertisers := c.advertisers(p.address); p.responded() {
		m = c.member(p.status.Header.GetMemberId())
	} else if len(advertisers) == 1 {
		m = advertisers[0]
	}
	c.behind[p] = m
	if m.listed && p.unreachable() && !p.metrics.read {
		return
	}
	if m.probe == nil || !m.responded() && (p.responded() || !m.metrics.read) {
		m.probe, m.state = p, p.state
	}
	if !slices.Contains(c.all, m) {
		c.all = append(c.all, m)
	}
}

// identify sets how a member is addressed and named, and whether it is an observer.
func (c *cluster) identify(m *member) {
	if m.probe != nil {
		m.address = m.probe.address
	} else {
		// One that has not published where clients reach it is told by where members do.
		urls := append(slices.Concat(m.clientURLs, m.peerURLs), "member "+m.label())
		m.address, _ = parseEndpoint(urls[0], false)
	}
	m.shared = len(c.advertisers(m.address)) > 1 || slices.ContainsFunc(c.probes, func(p *probe) bool {
		return c.behind[p] == m && slices.ContainsFunc(c.advertisers(p.address), m.isNot)
	})
	namesake := func(other *member) bool { return other != m && other.name == m.name }
	if m.handle = m.name; m.name == "" || strings.HasPrefix(m.name, "-") || slices.ContainsFunc(c.members, namesake) {
		m.handle = m.hexID()
	}
	if c.overview == nil || !m.listed { // etcd's list of members has no observers
		m.observer = m.metrics.isObserver.yes() || slices.ContainsFunc(c.all, func(other *member) bool {
			return other.metrics.peer(m.id).isObserver.yes()
		})
	}
}

// advertisers returns the listed members that have an address among their client URLs.
func (c *cluster) advertisers(a address) []*member {
	return filter(c.members, func(m *member) bool { return slices.ContainsFunc(m.clientURLs, a.is) })
}

// untried returns probes for the advertised URLs that have none yet. With quick, it leaves out the members whose status
// an overview has. The rest must be asked: they may run behind a partition, and even be the majority.
func (c *cluster) untried(quick bool) (added []*probe) {
	for _, m := range c.members {
		for _, u := range m.clientURLs {
			same := func(p *probe) bool { return p.is(u) }
			if quick && m.hearsay.hasStatus || slices.ContainsFunc(c.probes, same) {
				continue
			}
			i := slices.IndexFunc(added, same)
			if i < 0 {
				i, added = len(added), append(added, &probe{address: address{endpoint: u}, suspected: true})
			}
			added[i].triedFor = append(added[i].triedFor, m.id)
			added[i].suspected = added[i].suspected && m.hearsay.cause != "" && !m.hearsay.connected
		}
	}
	return added
}

// attempt returns the probe that says most about why a member has not answered the doctor, or nil. own is false for
// one that has failed at a URL which the member shares.
func (c *cluster) attempt(m *member) (p *probe, own bool) {
	for _, one := range c.probes {
		if c.behind[one] == m {
			return one, true
		}
		if one.unreachable() && slices.Contains(c.advertisers(one.address), m) {
			p = one
		}
	}
	return p, false
}

// membersOf returns the members of an overview. Without one, it returns those of the first list that a probe has.
func membersOf(overview *holdfastpb.OverviewResponse, probes []*probe) (members []*member) {
	for _, r := range overview.GetMembers() {
		m := r.GetMember()
		members = append(members, &member{id: m.GetId(), name: m.GetName(), clientURLs: m.GetClientUrls(),
			peerURLs: m.GetPeerUrls(), listed: true, learner: m.GetIsLearner(), observer: m.GetIsObserver()})
	}
	var list []*pb.Member
	if i := slices.IndexFunc(probes, func(p *probe) bool { return len(p.memberList) > 0 }); i >= 0 && overview == nil {
		list = probes[i].memberList
	}
	for _, m := range list {
		members = append(members, &member{id: m.ID, name: m.Name, clientURLs: m.ClientURLs, peerURLs: m.PeerURLs,
			listed: true, learner: m.IsLearner})
	}
	return members
}

// mostCurrent chooses among several members' views of the cluster that of a member with a quorum, or else of the one
// with the highest applied index. A recovered history comes before the one that it has replaced.
func mostCurrent(overviews []*holdfastpb.OverviewResponse) *holdfastpb.OverviewResponse {
	if len(overviews) < 2 {
		return cmp.Or(overviews...)
	}
	var reporters []*member
	for _, o := range overviews {
		reporters = append(reporters, &member{id: o.GetHeader().GetMemberId(), state: readOverview(o)})
	}
	rank := func(m *member) []uint64 {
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
	return slices.MaxFunc(reporters, func(a, b *member) int { return slices.Compare(rank(a), rank(b)) }).overview
}

// reportOf returns what is reported about a member, and the overview that it comes from. It prefers a report that has
// the member's status, and among equals that in adopted. Overviews of other clusters are ignored. Both may be nil.
func reportOf(id uint64, adopted *holdfastpb.OverviewResponse, others []*holdfastpb.OverviewResponse) (
	found *holdfastpb.MemberReport, in *holdfastpb.OverviewResponse) {
	for _, overview := range append([]*holdfastpb.OverviewResponse{adopted}, others...) {
		if overview.GetHeader().GetClusterId() != adopted.GetHeader().GetClusterId() {
			continue
		}
		if r := reportIn(overview, id); r != nil && (found == nil || statusOf(found) == nil && statusOf(r) != nil) {
			found, in = r, overview
		}
	}
	return found, in
}

// member returns the member with an id. If there is none, the result has only that id.
func (c *cluster) member(id uint64) *member {
	for _, m := range slices.Concat(c.members, c.all) {
		if m.id == id && id != 0 {
			return m
		}
	}
	return &member{id: id}
}

// reporter returns the member whose view is adopted.
func (c *cluster) reporter() *member { return c.member(c.overview.GetHeader().GetMemberId()) }

// responding returns the members whose status is known.
func (c *cluster) responding() []*member { return filter(c.all, (*member).responded) }

// askable returns the members that have answered the doctor themselves, and can be asked further.
func (c *cluster) askable() []*member {
	return filter(c.all, func(m *member) bool { return m.probe != nil && m.probe.responded() && m.probe.client != nil })
}

// filter returns the members for which keep is true.
func filter(members []*member, keep func(*member) bool) []*member {
	return slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return !keep(m) })
}

func (m *member) isNot(other *member) bool { return m != other }

func (m *member) hexID() string { return fmt.Sprintf("%x", m.id) }

// label returns the member's name. One that has never run has its id, and one that is not listed its endpoint.
func (m *member) label() string {
	if m.listed {
		return cmp.Or(m.name, m.hexID())
	}
	return cmp.Or(m.address.endpoint, m.hexID())
}

// ownName returns the name that a member has in its own cluster, which need not be the adopted one.
func (m *member) ownName() string {
	return cmp.Or(ownReport(m.overview).GetMember().GetName(), m.label())
}

// refuses reports whether the member answers the doctor, but nobody knows its status.
func (m *member) refuses() bool { return !m.responded() && m.probe != nil && !m.probe.unreachable() }

// runs reports whether a member is known to run: it has given its status or its metrics, or is connected to another.
func (m *member) runs() bool {
	return m.responded() || m.hearsay.connected || m.refuses() && m.metrics.read
}
