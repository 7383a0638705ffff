package wiring

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/member"
)

// publishRetryInterval is the pause before another attempt to publish the member's name and client URLs.
const publishRetryInterval = 200 * time.Millisecond

// Published returns a channel that is closed when the cluster knows the member's name and client
// URLs. Without a majority that may never happen.
func (m *Core) Published() <-chan struct{} { return m.published }

// publish records the member's name and client URLs in the cluster, as configured for this start. It tries until it
// succeeds or ctx ends. If the cluster has the same values already, nothing is proposed.
func (m *Core) publish(ctx context.Context) {
	me := command.MemberPublish{ID: m.dir.Identity().Member, Name: m.config.Name, ClientURLs: config.URLStrings(m.config.AdvertiseClientURLs)}
	lastError := ""
	for {
		err := m.publishOnce(ctx, me)
		switch {
		case err == nil:
			close(m.published)
			return
		case ctx.Err() != nil, errors.Is(err, member.ErrIDRemoved):
			return // the member is stopping or about to stop
		case err.Error() != lastError:
			lastError = err.Error()
			m.o.Logger.Warn("could not publish the name and the client URLs of this member; will retry", zap.Error(err))
		}
		_ = clock.Sleep(ctx, m.node.Clock, publishRetryInterval) // the next attempt fails if ctx has ended
	}
}

// publishOnce proposes this member's name and client URLs, unless the list of members has them already.
func (m *Core) publishOnce(ctx context.Context, me command.MemberPublish) error {
	members, err := m.node.Members(ctx, true)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(members, func(m member.Member) bool { return m.ID == me.ID }); i >= 0 {
		if members[i].Name == me.Name && slices.Equal(members[i].ClientURLs, me.ClientURLs) {
			return nil
		}
	}
	reply, err := m.node.Propose(ctx, command.Command{Kind: command.KindMemberPublish, AuthRevision: command.ByMember, Payload: command.AppendMemberPublish(nil, &me)})
	if err := cmp.Or(err, reply.Err); err != nil {
		return err
	}
	m.o.Logger.Info("published the name and the client URLs of this member", zap.String("name", me.Name), zap.Strings("client-urls", me.ClientURLs),
		zap.Stringer("member", ident.MemberID(me.ID)))
	return nil
}
