package leadertask

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/clock"
	"holdfast/internal/state/auth"
)

const (
	// usesBatchDelay is how long uses are collected before they are logged. A restart may forget the uses of that time.
	usesBatchDelay = 50 * time.Millisecond
	// maxUses is the largest number of uses in one command.
	maxUses = 4096
	// usesRetryInterval is the pause after a failed proposal.
	usesRetryInterval = time.Second
)

// KeepTokens keeps the expiry of auth tokens the same on all members, until ctx ends. Every member proposes the uses of
// tokens that it has seen, which extend their life. The leader removes expired tokens, and logs the cluster time while
// there are tokens.
func (t Tasks) KeepTokens(ctx context.Context, uses *node.TokenUses) {
	ticker := t.Clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
			now, leading := t.Node.ClusterTime()
			if !leading || t.Node.Auth().Tokens() == 0 {
				continue
			}
			t.Node.KeepTime()
			if t.Node.Auth().Due(now) {
				t.logUses(ctx, nil) // applying the command removes the expired tokens
			}
		case <-uses.Added():
			_ = clock.Sleep(ctx, t.Clock, usesBatchDelay)
			for used := range slices.Chunk(uses.Take(), maxUses) {
				t.logUses(ctx, used)
			}
		}
	}
}

// logUses proposes a command that records the last uses of auth tokens. After a failure, the next use of each token is
// proposed instead.
func (t Tasks) logUses(ctx context.Context, used []*auth.Token) {
	err := t.propose(ctx, node.TokenTouch(used))
	if err == nil {
		return
	}
	for _, token := range used {
		token.LogFailed()
	}
	if ctx.Err() == nil {
		t.Logger.Warn("could not log the last uses of tokens; will retry when they are next used", zap.Int("tokens", len(used)), zap.Error(err))
		_ = clock.Sleep(ctx, t.Clock, usesRetryInterval)
	}
}
