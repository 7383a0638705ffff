package leadertask

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// TokenNode is a member as Tokens needs it. Its methods may be called at any time.
type TokenNode interface {
	// ClusterTime returns the cluster time in nanoseconds. leading reports that this member leads and knows the time.
	ClusterTime() (elapsed uint64, leading bool)
	// LogTime asks for an entry with the time if the last entry is older than 250 ms.
	LogTime()
	// Auth returns the users and tokens.
	Auth() *auth.Store
	// TokensUsed returns a channel that receives when TokenUses has tokens to return. TokenUses
	// removes and returns them, but no more than most.
	TokensUsed() <-chan struct{}
	TokenUses(most int) []*auth.Token
	// Propose puts a command into the log and returns the machine's reply.
	Propose(ctx context.Context, c command.Command) (machine.Reply, error)
}

// Tokens does the tasks about tokens. Every member logs the uses of tokens that it has seen. The
// leader removes expired tokens, and logs the cluster time while there are tokens. Call Run once.
type Tokens struct {
	node  TokenNode
	log   *zap.Logger
	clock node.Clock
}

// NewTokens returns a Tokens. A nil log logs nothing. A nil clock means the system's clock.
func NewTokens(n TokenNode, log *zap.Logger, clock node.Clock) *Tokens {
	log = cmp.Or(log, zap.NewNop())
	return &Tokens{n, log, clockOr(clock)}
}

const (
	// usesBatchDelay is how long uses are collected before they are logged. A restart may forget the uses of that time.
	usesBatchDelay = 50 * time.Millisecond
	// maxUses is the largest number of uses in one command.
	maxUses = 4096
	// usesRetryInterval is the pause after a failed proposal.
	usesRetryInterval = time.Second
)

// Run does the tasks until ctx ends.
func (t *Tokens) Run(ctx context.Context) {
	ticker := t.clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
			now, leading := t.node.ClusterTime()
			if !leading || t.node.Auth().Tokens() == 0 {
				continue
			}
			t.node.LogTime()
			if t.node.Auth().Due(now) {
				t.propose(ctx, nil)
			}
		case <-t.node.TokensUsed():
			_ = node.Sleep(ctx, t.clock, usesBatchDelay)
			for used := t.node.TokenUses(maxUses); len(used) > 0 && t.propose(ctx, used); {
				used = t.node.TokenUses(maxUses)
			}
		}
	}
}

// propose logs the uses and reports whether that succeeded. After a failure, the next use of each
// token is logged instead.
func (t *Tokens) propose(ctx context.Context, used []*auth.Token) bool {
	reply, err := t.node.Propose(ctx, node.TokenTouch(used))
	if err == nil {
		err = reply.Err
	}
	if err == nil {
		return true
	}
	for _, token := range used {
		token.LogFailed()
	}
	if ctx.Err() == nil {
		t.log.Warn("could not log the last uses of tokens; will retry when they are next used", zap.Int("tokens", len(used)), zap.Error(err))
		_ = node.Sleep(ctx, t.clock, usesRetryInterval)
	}
	return false
}
