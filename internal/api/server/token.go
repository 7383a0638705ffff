package server

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// tokenLetters is the length of a simple token, which gives slightly more than 192 bits.
const tokenLetters = 34

const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

// newToken returns a random simple token. The store only has its SHA-256.
func newToken() string {
	token := make([]byte, 0, tokenLetters)
	for len(token) < tokenLetters {
		var random [64]byte
		_, _ = rand.Read(random[:]) // never fails; see its documentation
		for _, b := range random {
			// 208 is the largest multiple of 52 below 256, so that all letters are equally likely.
			if b < 208 && len(token) < tokenLetters {
				token = append(token, letters[b%52])
			}
		}
	}
	return string(token)
}

// tokenID returns the ID by which the store knows a simple token.
func tokenID(token string) command.TokenID {
	var buffer [128]byte
	return sha256.Sum256(append(buffer[:0], token...))
}

// tokenIdentity returns the identity of a valid token. It records the use of a simple token, which keeps it alive.
func (s *Server) tokenIdentity(token string, users *auth.Snapshot) (auth.Identity, bool) {
	switch {
	case s.o.Tokens.jwt != nil:
		return s.o.Tokens.jwt.identity(token, time.Now())
	case s.o.Tokens.simple:
		known := s.node.Auth().Token(tokenID(token))
		if known == nil {
			return auth.Identity{}, false
		}
		now, _ := s.node.ClusterTime()
		if !known.Alive(now) {
			return auth.Identity{}, false
		}
		if known.Use(now) {
			s.node.TokenUsed(known)
		}
		return auth.Identity{Name: known.User, Revision: users.Revision()}, true
	}
	return auth.Identity{}, false
}

// issueToken issues a token to a user whose password was verified against users. auth.ErrOldRevision, which is not a
// gRPC status, means that the password may have changed since. A JWT is only signed. A simple token goes through the
// log, so that all members know it.
func (a *authServer) issueToken(ctx context.Context, name string, users *auth.Snapshot) (string, error) {
	tokens := &a.s.o.Tokens
	switch {
	case tokens.jwt != nil:
		token, err := tokens.jwt.sign(name, users.Revision(), time.Now())
		if err != nil {
			return "", status.Error(codes.Unknown, err.Error())
		}
		u := a.s.node.Auth().Snapshot().User(name)
		if u == nil || u.Since > users.Revision() { // deleted, or its password has changed
			return "", auth.ErrOldRevision
		}
		a.s.auditLogin(ctx, "Authenticate", name)
		return token, nil
	case !tokens.simple:
		return "", rpcerror.Status(auth.ErrAuthFailed)
	}
	token := newToken()
	grant := command.TokenGrant{User: name, Token: tokenID(token), TTL: uint64(tokens.ttl)}
	reply, err := a.s.node.Propose(ctx, command.Command{
		Kind:         command.KindAuthenticate,
		User:         name,
		Caller:       a.s.callerOf(ctx, name),
		AuthRevision: users.Revision(),
		Payload:      command.AppendTokenGrant(nil, &grant),
	})
	if errors.Is(reply.Err, auth.ErrOldRevision) {
		return "", auth.ErrOldRevision
	}
	return token, rpcerror.Outcome(reply, err)
}
