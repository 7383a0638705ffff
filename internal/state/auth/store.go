package auth

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Writer receives the changes, for the batch and the running digest.
type Writer interface {
	// SetAuth sets a record.
	SetAuth(key, value []byte)
	// DeleteAuth deletes a record.
	DeleteAuth(key []byte)
}

// Store has the users, roles and tokens of one member. The state machine is the only writer. Times are cluster time,
// which comes from the log and so is the same on all members. Any goroutine may call Snapshot, Token and the other
// methods whose comment says so.
type Store struct {
	published atomic.Pointer[Snapshot]
	next      *Snapshot // state of the current batch; nil if the batch has changed nothing
	w         Writer
	tokens    tokens
}

// Open reads all records from the store. The error is ErrRecord or a failure of the store.
func Open(r store.Reader) (*Store, error) {
	s, snapshot := &Store{}, newSnapshot()
	err := store.Walk(r, store.FamilyOptions(store.FamilyAuth), "read the users and roles", func(key, value []byte) error {
		if err := s.load(snapshot, key, value); err != nil {
			return fmt.Errorf("%w: its key is %x", err, key)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, u := range snapshot.users {
		snapshot.resolve(u)
	}
	s.published.Store(snapshot)
	return s, nil
}

// load decodes one stored record into snapshot, or into the tokens. The second byte of the key is its type: 'e' for the
// enabled flag and the auth revision, 'u' for a user, 'r' for a role, 'n' for a tenant, 't' for a token,
// 'v' for a revocation, 'c' for the certificates of a former user.
func (s *Store) load(snapshot *Snapshot, key, value []byte) (err error) {
	if len(key) < 3 || key[len(key)-1] != 0 {
		return ErrRecord
	}
	name := string(key[2 : len(key)-1])
	switch key[1] {
	case 'e':
		snapshot.enabled, snapshot.revision, err = decodeState(value)
		if name != "" {
			err = ErrRecord
		}
	case 'u':
		snapshot.users[name], err = decodeUser(name, value)
	case 'r':
		if snapshot.roles[name], err = decodeRole(name, value); err == nil {
			snapshot.roles[name].resolve()
		}
	case 'n':
		snapshot.tenants[name], err = decodeTenant(name, value)
	case 'c':
		snapshot.formerUsers[name], err = decodeFormerUser(value)
	case 'v':
		err = snapshot.loadRevocation(key, value)
	case 't':
		g, end, err := decodeToken(value)
		if err != nil || copy(g.Token[:], name) != len(g.Token) || len(name) != len(g.Token) {
			return ErrRecord
		}
		s.tokens.add(&g, end)
	default:
		err = ErrRecord
	}
	return err
}

// Snapshot returns the users, roles and permissions as of the last Publish. Any goroutine may call it.
func (s *Store) Snapshot() *Snapshot { return s.published.Load() }

// Token returns the token with this id, or nil. Any goroutine may call it.
func (s *Store) Token(id command.TokenID) *Token { return s.tokens.find(id) }

// Tokens returns the number of tokens. While there are any, the leader must log the cluster time.
// Any goroutine may call it.
func (s *Store) Tokens() int { return int(s.tokens.count.Load()) }

// ShortestTTL returns the shortest TTL of the tokens at a member whose own setting is memberTTL. Without tokens it
// returns the longest duration. Any goroutine may call it.
func (s *Store) ShortestTTL(memberTTL time.Duration) time.Duration {
	if shortest := s.tokens.shortest.Load(); shortest != 0 {
		return min(time.Duration(shortest), memberTTL)
	}
	return math.MaxInt64
}

// Due reports whether records of tokens must be deleted at the time now, which a command.TokenTouch
// does. Any goroutine may call it.
func (s *Store) Due(now uint64) bool {
	next := s.tokens.next.Load()
	return next != 0 && next <= now
}

// Begin starts a batch. w receives its changes.
func (s *Store) Begin(w Writer) { s.next, s.w = nil, w }

// Current returns the state with the changes of the current batch. Only the writer may call it.
func (s *Store) Current() *Snapshot {
	if s.next != nil {
		return s.next
	}
	return s.published.Load()
}

// Publish makes the changes of the batch visible to readers. The batch must be committed.
func (s *Store) Publish() {
	if s.next != nil {
		s.published.Store(s.next)
		s.next = nil
	}
}

// editable returns the snapshot that the current batch may change.
func (s *Store) editable() *Snapshot {
	if s.next == nil {
		s.next = s.published.Load().clone()
	}
	return s.next
}

// sweepTokens is the maximum number of tokens that one command deletes because they have expired. It may delete as many
// because their user has too many.
const sweepTokens = 1024

// Grant adds a token at the time now. The errors are ErrAuthFailed and ErrNotEnabled, and ErrOldRevision if the user's
// password has ended after stamp, the auth revision at which it was checked.
func (s *Store) Grant(g *command.TokenGrant, stamp, now uint64) error {
	current := s.Current()
	if !current.enabled {
		return ErrNotEnabled
	}
	u := current.users[g.User]
	switch {
	case u == nil || u.NoPassword:
		return ErrAuthFailed
	case u.Since > stamp || !u.HasCredential(g.Credential):
		return ErrOldRevision
	}
	s.deleteExpired(now)
	if s.tokens.find(g.Token) != nil {
		return ErrAuthFailed // two random numbers of 192 bits are never equal
	}
	s.makeRoom(g.User, current.rules.MaxTokens)
	end := saturatingAdd(now, g.TTL)
	token := s.tokens.add(g, end)
	token.logins.Store(token.owner.logins.Load())
	s.w.SetAuth(tokenKey(g.Token), encodeToken(g, end))
	return nil
}

// makeRoom deletes the least recently used tokens of a user, until one more is within the limit (A7). A user may be far
// above it when the limit begins. Then each login deletes sweepTokens, so that no command takes long.
func (s *Store) makeRoom(user string, limit int) {
	if limit == 0 {
		return
	}
	for range min(len(s.tokens.of(user))+1-limit, sweepTokens) {
		s.deleteToken(s.tokens.of(user)[0])
	}
}

// Touch extends each used token to one TTL after its use, and stores that. It then deletes tokens that expired long
// enough ago. now is the cluster time, which all members take from the log.
func (s *Store) Touch(t *command.TokenTouch, now uint64) {
	for _, use := range t.Uses {
		token := s.tokens.find(use.Token)
		if token == nil {
			continue
		}
		token.logins.Store(token.owner.logins.Load())
		if end := saturatingAdd(min(use.Used, now), token.TTL); end > token.end.Load() {
			s.tokens.extend(token, end)
			granted := command.TokenGrant{User: token.User, TTL: token.TTL, Credential: token.Credential}
			s.w.SetAuth(tokenKey(use.Token), encodeToken(&granted, end))
		}
		token.logging.Store(false)
	}
	s.deleteExpired(now)
}

// deleteExpired deletes up to sweepTokens tokens whose records are due, one TTL after their end.
func (s *Store) deleteExpired(now uint64) {
	for range sweepTokens {
		token := s.tokens.nextExpired(now)
		if token == nil {
			return
		}
		s.deleteToken(token)
	}
}

func (s *Store) deleteToken(token *Token) {
	s.tokens.remove(token)
	s.w.DeleteAuth(tokenKey(token.ID))
}

// deleteUserTokens deletes all tokens of a user. The order is the same on every member.
func (s *Store) deleteUserTokens(name string) {
	for _, token := range slices.SortedFunc(slices.Values(s.tokens.of(name)), compareIDs) {
		s.deleteToken(token)
	}
}
