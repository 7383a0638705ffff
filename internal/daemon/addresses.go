package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/survey"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/command"
	"holdfast/internal/state/member"
)

// Members connect to the peer URLs that the cluster has recorded, and changing that record needs a quorum. So a cluster
// whose majority has new addresses cannot repair it. With --new-addresses a member also looks for the others at the
// URLs in its settings, and records its own URLs once there is a quorum.
//
// That loses no write: ids, votes and logs stay as they are, and the transport still checks who answers. It takes a
// flag because a copy of a member's disk on another machine looks just like a member that has moved.

const (
	// addressInterval is the pause between two searches for members, and between two attempts to record URLs.
	addressInterval = 500 * time.Millisecond
	// recordURLsTimeout limits one such attempt.
	recordURLsTimeout = 30 * time.Second
	// missingInterval is the least time between two warnings about members that were not found.
	missingInterval = 5 * time.Second
	// defaultPeerURL is the default of --initial-advertise-peer-urls, which may be left out after the first start.
	defaultPeerURL = "http://localhost:2380"
	// interimSuffix makes a peer URL differ from all others. It is a fragment, so the URL leads to the same port.
	interimSuffix = "#moving"
)

// configuredPeerURLs returns this member's peer URLs according to its settings, or nil if these do not tell.
func (m *Member) configuredPeerURLs() []string {
	urls := config.URLStrings(m.config.InitialAdvertisePeerURLs)
	switch {
	case m.place.list != nil:
		return []string{m.place.url}
	case !m.config.PeerURLsGiven() || slices.Equal(urls, []string{defaultPeerURL}):
		return nil
	}
	return slices.Sorted(slices.Values(urls))
}

// outdatedPeerURLs returns the peer URLs that the cluster has recorded for this member, if the settings have others.
func (m *Member) outdatedPeerURLs() []string {
	members, configured := m.node.Replica.Machine().Members(), m.configuredPeerURLs()
	i := slices.IndexFunc(members, func(one member.Member) bool { return one.ID == m.node.MemberID() })
	if i < 0 || configured == nil {
		return nil
	}
	recorded := slices.Sorted(slices.Values(members[i].PeerURLs))
	listed := m.place.list != nil && members[i].In(configured) // a list has only one of a member's URLs
	if listed || slices.Equal(recorded, configured) {
		return nil
	}
	return recorded
}

// startAddressChange starts the work of --new-addresses. Without that flag it warns a member that has moved, and
// finishes a change that was begun with the flag.
func (m *Member) startAddressChange() error {
	if !m.config.NewAddresses {
		m.warnOfNewAddress()
		if m.outdatedPeerURLs() != nil {
			m.tasks.start(m.finishAddressChange)
		}
		return nil
	}
	if m.configuredPeerURLs() == nil {
		return errors.New("--new-addresses needs this member's new peer URL: set --initial-advertise-peer-urls")
	}
	m.tasks.start(m.findMovedMembers)
	m.tasks.start(m.recordPeerURLs)
	return nil
}

func (m *Member) warnOfNewAddress() {
	recorded := m.outdatedPeerURLs()
	takesListedURL := m.place.list != nil && len(m.node.Replica.Machine().Members()) == 1 // see peerlist.Keeper
	if recorded == nil || takesListedURL {
		return
	}
	m.logger.Warn(fmt.Sprintf("as far as this member knows, the cluster lists it at %s, but its peer URL is now %s. "+
		"%s %s", strings.Join(recorded, ","), strings.Join(m.configuredPeerURLs(), ","), m.recordAddress(),
		remedy.Renumber.Text(remedy.Shape{})))
}

// recordAddress returns the remedy that records the peer URLs in this member's settings.
func (m *Member) recordAddress() string {
	return remedy.RecordAddress.Text(m.place.adviser().Shape(), "{member}", m.node.MemberID().String(),
		"{new}", shell.Quote(strings.Join(m.configuredPeerURLs(), ",")), "{other}", "OTHER")
}

// findMovedMembers looks for unreachable members at the peer URLs in the settings, until ctx ends. The transport
// connects to a member where it was found, until the cluster has recorded that URL.
func (m *Member) findMovedMembers(ctx context.Context) {
	s := wiring.SettingsOf(&m.config, m.config.InitialCluster, m.place.url)
	var moved map[ident.MemberID][]string
	var reported string
	var reportedAt time.Time
	unreachable := func(one member.Member) bool {
		_, active := m.transport.Active(one.ID)
		return !active && one.ID != m.node.MemberID()
	}
	clock.Every(ctx, clock.System(), addressInterval, func() {
		if m.place.list != nil {
			s.Peers, _ = m.place.list.URLs() // the last good list will do
		}
		var found map[ident.MemberID][]string
		var failures string
		if slices.ContainsFunc(m.node.Replica.Machine().Members(), unreachable) {
			own := survey.StatusOf(m.node, m.transport.Met).Identity
			found, failures = survey.Locate(ctx, m.surveyClient(), own, s)
		}
		next := map[ident.MemberID][]string{}
		var missing []string
		for _, one := range m.node.Replica.Machine().Members() {
			urls := found[one.ID]
			if urls == nil && unreachable(one) {
				missing = append(missing, cmp.Or(one.Name, one.ID.String()))
			} else if urls == nil {
				urls = moved[one.ID]
			}
			if urls != nil && !one.In(urls) {
				next[one.ID] = urls
			}
		}
		report := fmt.Sprint(missing, failures)
		if missing != nil && report != reported && time.Since(reportedAt) >= missingInterval && ctx.Err() == nil {
			reported, reportedAt = report, time.Now()
			m.logger.Warn("--new-addresses: some members were not found yet; they must run, be in --peers or "+
				"--initial-cluster, and have certificates for their new addresses",
				zap.Strings("members", missing), zap.Strings("searched", s.Peers), zap.String("errors", failures))
		}
		moved = next
		m.node.Peers.Redirect(moved)
	})
}

// interimPeerURLs returns what the cluster records for this member while another one is recorded at its address.
func (m *Member) interimPeerURLs() []string {
	urls := m.configuredPeerURLs()
	for i := range urls {
		urls[i] += interimSuffix
	}
	return urls
}

// finishAddressChange records this member's peer URLs if the cluster has its interim ones. That needs no flag, because
// the cluster already connects to this address. It first waits for a quorum, because the store may be behind.
func (m *Member) finishAddressChange(ctx context.Context) {
	for clock.Sleep(ctx, clock.System(), addressInterval) == nil {
		if m.node.Status().Leader == 0 || m.node.ReadIndex(ctx) != nil {
			continue
		}
		if slices.Equal(m.outdatedPeerURLs(), m.interimPeerURLs()) {
			m.recordPeerURLs(ctx)
		}
		return
	}
}

// recordPeerURLs makes the cluster record the peer URLs in this member's settings. It tries until ctx ends.
func (m *Member) recordPeerURLs(ctx context.Context) {
	for reported := ""; clock.Sleep(ctx, clock.System(), addressInterval) == nil; {
		err := m.recordPeerURLsOnce(ctx)
		if err == nil {
			m.logger.Info("--new-addresses: the cluster has recorded this member's peer URLs; remove the flag "+
				"when all members have logged this", zap.Strings("peer-urls", m.configuredPeerURLs()))
			return
		}
		if err.Error() != reported && ctx.Err() == nil {
			reported = err.Error()
			m.logger.Warn("--new-addresses: this member's peer URLs are not recorded yet; will retry. "+
				m.recordAddress(), zap.Error(err))
		}
	}
}

func (m *Member) recordPeerURLsOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recordURLsTimeout)
	defer cancel()
	members, err := m.node.Members(ctx, true) // linearizable, because the store may be behind
	recorded := m.outdatedPeerURLs()
	if err != nil || recorded == nil {
		return err
	}
	update := command.MemberUpdate{ID: m.node.MemberID(), PeerURLs: m.configuredPeerURLs()}
	if !errors.Is(member.CheckUpdate(update, members), member.ErrPeerURLExists) {
		return m.proposeUpdate(ctx, update)
	}
	// Machines that have exchanged their addresses would wait for each other. So this member gives up its old URLs.
	update.PeerURLs = m.interimPeerURLs()
	if !slices.Equal(recorded, update.PeerURLs) {
		err = m.proposeUpdate(ctx, update)
	}
	return cmp.Or(err, errors.New("another member is recorded there: \"holdfast status\" names it"))
}

func (m *Member) proposeUpdate(ctx context.Context, update command.MemberUpdate) error {
	reply, err := m.node.Propose(ctx, command.Command{
		Kind:         command.KindMemberUpdate,
		AuthRevision: command.ByMember,
		Payload:      command.AppendMemberUpdate(nil, &update),
	})
	return cmp.Or(err, reply.Err)
}
