package daemon

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/discovery"
	"holdfast/internal/cluster/survey"
	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/datadir"
)

// The first members of a new cluster need identical stores, but two copies of a live source differ. So with --follow,
// the member whose name (with --peers: URL) sorts first makes the copy and is the only voter. The others start as learners,
// get a snapshot from it, and are promoted when they are in sync. The ids are the same as in any new cluster.

// bootstrapFollower completes b for a new cluster that starts as a copy of another one (--follow). Two copies
// of a live cluster would differ, so only the member copier makes one. The others wait until it runs, and
// then join it as learners.
func (m *Member) bootstrapFollower(ctx context.Context, dir *datadir.Dir, b *wiring.Bootstrap, copier config.InitialMember) (err error) {
	m.firstToken = b.Token
	if copier.Name == m.config.Name {
		return m.copySource(ctx, b)
	}
	waiting := fmt.Sprintf("waiting for the member %s to copy the source of --follow", copier.Name)
	m.startup.setStep(waiting, true)
	m.logger.Info(waiting, zap.Strings("peer-urls", config.URLStrings(copier.PeerURLs)))
	s, d := m.starter(dir, b.Members), survey.Directory{Path: dir.Path()}
	s.Peers = config.URLStrings(discovery.Peers(b.Members, m.config.Name)) // with a list too, only the founders count
	if s.Cluster, s.Member, err = identityOf(b.Token, b.Members, m.config.Name); err != nil {
		return err
	}
	for {
		answers := survey.Ask(ctx, s.Network, d, s.Settings)
		if _, err := s.Judge(d, answers); err != nil {
			return err
		}
		if slices.ContainsFunc(answers, func(a survey.Answer) bool { return a.Err == nil && len(a.Members) > 0 }) {
			break
		}
		if !throttle.Sleep(ctx, peerQueryTimeout/4) {
			return fmt.Errorf("start: %s: %w", waiting, context.Cause(ctx))
		}
	}
	b.Join.Cluster, b.Join.Member = ident.ClusterID(s.Cluster), ident.MemberID(s.Member)
	b.Members, m.awaitsPromotion = nil, true
	return nil
}

// promoteFirstMembers promotes the initial learners of a cluster that was made with --follow, until ctx ends.
func (m *Member) promoteFirstMembers(ctx context.Context) {
	token := cmp.Or(m.firstToken, m.config.InitialClusterToken)
	m.core.Tasks().Promote(ctx, 200*time.Millisecond, func(learner member.Member) bool {
		_, first, err := member.Genesis(token, []member.Member{{PeerURLs: learner.PeerURLs}})
		return err == nil && first[0].ID == learner.ID // a member that was added has another id
	})
}

// promotionTimeout is how long an initial learner waits for its promotion before it serves clients as a learner.
const promotionTimeout = 10 * time.Second

// awaitPromotion delays serving clients until an initial learner is promoted. A learner would refuse most requests.
func (m *Member) awaitPromotion(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, promotionTimeout)
	defer cancel()
	for m.awaitsPromotion && ctx.Err() == nil && (m.node.Following().State == machine.Alone || m.node.Status().Learner) {
		time.Sleep(20 * time.Millisecond)
	}
}
