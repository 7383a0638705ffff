package server

import (
	"crypto/rand"
	"crypto/sha256"
	"time"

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
