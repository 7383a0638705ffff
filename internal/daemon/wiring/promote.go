package wiring

import (
	"context"
	"time"

	"holdfast/internal/cluster/leadertask"
	"holdfast/internal/state/member"
)

// Promote promotes the learners that match selects once they are in sync, while this member leads, until ctx ends.
func (m *Member) Promote(ctx context.Context, interval time.Duration, match func(member.Member) bool) {
	leadertask.NewPromoter(m.Node(), m.o.Logger.Named("leader-task")).Only(interval, match).Run(ctx)
}
