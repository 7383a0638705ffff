package node

import (
	"cmp"
	"time"

	"holdfast/internal/lib/mailbox"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// Tokens, as the server and the tasks of package leadertask need them.

// shortestTokenTTL returns the shortest time without a use after which this member refuses one of the tokens.
func (n *Node) shortestTokenTTL() time.Duration {
	return n.Auth().ShortestTTL(cmp.Or(time.Duration(n.Settings.AuthTokenTTL)*time.Second, auth.DefaultTokenTTL))
}

// TokenUsed records that the last use of a token should be logged. The caller has got true from auth.Token.Use.
func (n *Node) TokenUsed(token *auth.Token) { n.TokenUses.used.Put(token) }

// TokenUses collects the tokens whose last use should be logged. Each token is in it at most once; see auth.Token.Use.
type TokenUses struct{ used mailbox.Mailbox[*auth.Token] }

// Added returns a channel that receives when Take has tokens to return.
func (u *TokenUses) Added() <-chan struct{} { return u.used.Wake() }

// Take removes and returns the tokens. A caller that fails to log a use calls auth.Token.LogFailed.
func (u *TokenUses) Take() []*auth.Token { return u.used.Take(nil) }

// TokenTouch returns the command that logs the last use of tokens.
func TokenTouch(used []*auth.Token) command.Command {
	touch := command.TokenTouch{Uses: make([]command.TokenUse, 0, len(used))}
	for _, token := range used {
		touch.Uses = append(touch.Uses, command.TokenUse{Token: token.ID, Used: token.Used()})
	}
	return command.Command{Kind: command.KindTokenTouch, AuthRevision: command.ByMember, Payload: command.AppendTokenTouch(nil, &touch)}
}
