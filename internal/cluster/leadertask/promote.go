package leadertask

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// promoteInterval is how often the learners are checked.
const promoteInterval = 2 * time.Second

// PromoterNode is a member as Promoter needs it. Its methods may be called at any time.
type PromoterNode interface {
	// ClusterTime reports whether this member leads.
	ClusterTime() (elapsed uint64, leading bool)
	// Members lists the members. Promoter does not need a linearizable list.
	Members(ctx context.Context, linearizable bool) ([]member.Member, error)
	// ChangeMembers changes the membership. The leader refuses to promote a learner that is not in sync.
	ChangeMembers(ctx context.Context, change command.MemberChange) (machine.Reply, error)
}

// Promoter gives learners a vote as soon as they run and are in sync (--auto-promote-learners). Only the leader does
// it. A promotion passes the same check as one by hand, so it cannot cost the cluster its majority.
type Promoter struct {
	node     PromoterNode
	log      *zap.Logger
	interval time.Duration
	only     func(member.Member) bool // nil for all learners
}

// NewPromoter returns a Promoter. A nil log logs nothing.
func NewPromoter(node PromoterNode, log *zap.Logger) *Promoter {
	log = cmp.Or(log, zap.NewNop())
	return &Promoter{node: node, log: log, interval: promoteInterval}
}

// Only restricts p to some learners, which it checks at its own interval.
func (p *Promoter) Only(interval time.Duration, these func(member.Member) bool) *Promoter {
	p.interval, p.only = interval, these
	return p
}

// Run promotes learners until ctx ends.
func (p *Promoter) Run(ctx context.Context) {
	ticker := time.NewTicker(p.interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			p.promoteReady(ctx)
		}
	}
}

// promoteReady tries to promote each learner that runs. One that is not in sync is tried again at the next turn.
func (p *Promoter) promoteReady(ctx context.Context) {
	if _, leading := p.node.ClusterTime(); !leading {
		return
	}
	members, err := p.node.Members(ctx, false)
	if err != nil {
		return // the member is stopping
	}
	for _, m := range members {
		if !m.Learner || m.Name == "" || p.only != nil && !p.only(m) {
			continue
		}
		_, err := p.node.ChangeMembers(ctx, command.MemberChange{Steps: []command.MemberStep{{Op: command.PromoteMember, ID: m.ID}}})
		switch {
		case err == nil:
			p.log.Info("promoted a learner that is in sync", zap.Stringer("member", m.ID), zap.String("name", m.Name))
		case ctx.Err() == nil && !errors.Is(err, member.ErrLearnerNotReady):
			p.log.Warn("could not promote a learner; will retry", zap.Stringer("member", m.ID), zap.Error(err))
		}
	}
}
