package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"math/big"
	"time"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// tokenLetters is the length of a simple token, which gives slightly more than 192 bits.
const tokenLetters = 34

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

// newToken returns a random simple token. The store only has its SHA-256.
func newToken() string {
	token := make([]byte, tokenLetters)
	for i := range token {
		n, _ := rand.Int(rand.Reader, big.NewInt(int64(len(letters)))) // this reader never fails
		token[i] = letters[n.Int64()]
	}
	return string(token)
}

// tokenID returns the ID by which the store knows a simple token.
func tokenID(token string) command.TokenID {
	var buffer [128]byte
	return sha256.Sum256(append(buffer[:0], token...))
}

// tokenIdentity returns the identity of a valid token. It records the use of a simple token, which keeps it alive.
func (c *Control) tokenIdentity(token string, users *auth.Snapshot) (auth.Identity, bool) {
	switch {
	case c.o.Tokens.jwt != nil:
		return c.jwtIdentity(token, users)
	case c.o.Tokens.simple:
		return c.simpleIdentity(tokenID(token), users)
	}
	return auth.Identity{}, false
}

// jwtIdentity is tokenIdentity for a JSON web token.
func (c *Control) jwtIdentity(token string, users *auth.Snapshot) (auth.Identity, bool) {
	claims, valid := c.o.Tokens.jwt.claims(token, time.Now())
	// A token that is older than the password is left to the permission check, which has etcd's error for it.
	if u := users.User(claims.id.Name); u != nil && claims.id.Revision >= u.Since && claims.password != "" {
		valid = valid && claims.password == passwordMark(u)
	}
	return users.Refresh(claims.id), valid
}

// simpleIdentity is tokenIdentity for the ID of a simple token.
func (c *Control) simpleIdentity(id command.TokenID, users *auth.Snapshot) (auth.Identity, bool) {
	known := c.node.Auth().Token(id)
	now, _ := c.node.ClusterTime()
	if known == nil || !known.Alive(now, c.TokenTTL()) {
		return auth.Identity{}, false
	}
	if known.Use(now, c.TokenTTL()) {
		c.node.TokenUsed(known)
	}
	return auth.Identity{Name: known.User, Revision: users.Revision()}, true
}

// SimpleTokenOf returns the ID of the call's simple token, which need not be valid.
func (c *Control) SimpleTokenOf(ctx context.Context) (command.TokenID, bool) {
	token, ok := tokenOf(ctx)
	return tokenID(token), ok && c.o.Tokens.simple
}

// TokenTTL returns for how long this member accepts a token without a use. The tokens that it issues have this TTL.
func (c *Control) TokenTTL() time.Duration { return c.o.Tokens.ttl }

// AuthoriseRenewalByToken authorises a renewal for another member, whose client has shown the token with this ID. An ID
// is no secret, so it must never come from a client.
func (c *Control) AuthoriseRenewalByToken(ctx context.Context, token command.TokenID, lease ident.LeaseID) error {
	_, err := c.confirmDenial(ctx, CurrentIfPossible, func() (Caller, error) {
		users := c.node.Auth().Snapshot()
		id, known := c.simpleIdentity(token, users)
		if !known {
			return Caller{}, auth.ErrInvalidToken
		}
		renew := &command.LeaseRenew{IDs: []ident.LeaseID{lease}}
		if err := users.Allow(id, renew, c.o.LeaseKeys); err != nil {
			return Caller{}, err
		}
		return Caller{}, c.allowOwners(users, id, renew)
	})
	return err
}

// Authenticate exchanges a password for a token. It starts again if the password may have changed meanwhile. The caller
// must have called AwaitUsers, or an old password could be accepted.
func (c *Control) Authenticate(ctx context.Context, name, password string) (token string, err error) {
	for range MaxAuthorisations {
		users := c.node.Auth().Snapshot()
		if !users.Enabled() {
			return "", auth.ErrNotEnabled
		}
		if err := c.confirmLogin(ctx, name, password, users); err != nil {
			return "", err
		}
		if token, err := c.issueToken(ctx, name, users); !errors.Is(err, auth.ErrOldRevision) {
			return token, err
		}
	}
	return "", auth.ErrOldRevision
}

// issueToken issues a token to a user whose password was verified against users. auth.ErrOldRevision, which is not a
// gRPC status, means that the password may have changed since. A JWT is only signed. A simple token goes through the
// log, so that all members know it.
func (c *Control) issueToken(ctx context.Context, name string, users *auth.Snapshot) (string, error) {
	tokens := &c.o.Tokens
	switch {
	case tokens.jwt != nil:
		u := c.node.Auth().Snapshot().User(name)
		if u == nil || u.Since > users.Revision() { // deleted, or its password has changed
			return "", auth.ErrOldRevision
		}
		token, err := tokens.jwt.sign(name, passwordMark(u), users.Revision(), time.Now())
		if err != nil {
			return "", err
		}
		c.auditLogin(ctx, "Authenticate", name)
		return token, nil
	case !tokens.simple:
		return "", auth.ErrAuthFailed
	}
	token := newToken()
	grant := command.TokenGrant{User: name, Token: tokenID(token), TTL: uint64(tokens.ttl)}
	reply, err := c.node.Propose(ctx, command.Command{
		Kind:         command.KindAuthenticate,
		User:         name,
		Caller:       c.CallerOf(ctx, name),
		AuthRevision: users.Revision(),
		Payload:      command.AppendTokenGrant(nil, &grant),
	})
	if errors.Is(reply.Err, auth.ErrOldRevision) {
		return "", auth.ErrOldRevision
	}
	return token, rpcerror.Outcome(reply, err)
}
