package auth

import (
	"errors"
	"math/rand/v2"
	"testing"

	"holdfast/internal/state/command"
)

// outdated reports whether a JSON web token is refused for keys because of its age, or because its user is gone.
func outdated(s *Snapshot, token Identity) bool {
	_, err := s.Readable(s.Refresh(token))
	return errors.Is(err, ErrOldRevision)
}

// Under random changes, a JSON web token is outdated exactly when its user was deleted or has got a new password. With
// the old rules, and for Allow by itself, any change outdates it.
func TestWhenJWTIsOutdated(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 5))
		s, _ := withRoot(t, Rules{LastingJWTs: seed%2 == 0})
		ended := map[Identity]bool{} // all tokens so far
		for step := range 200 {
			c := randomChange(r)
			if c.Op == command.AuthDisable || s.Change(c) != nil {
				continue
			}
			users := s.Current()
			for token := range ended {
				if token.Name == c.User && (c.Op == command.UserDelete || c.Op == command.UserChangePassword) {
					ended[token] = true
				}
				old := token.Revision < users.revision
				if want := ended[token] || old && !users.rules.LastingJWTs; outdated(users, token) != want {
					t.Fatalf("seed %d, step %d: after %+v, %v is outdated: %v", seed, step, c, token, !want)
				}
				if err := users.Allow(token, &command.Txn{}, nil); errors.Is(err, ErrOldRevision) != old {
					t.Fatalf("seed %d, step %d: by etcd's rule, %v gets %v", seed, step, token, err)
				}
			}
			for _, name := range users.Users() {
				ended[Identity{name, users.revision}] = false
			}
		}
	}
}

// etcd does not record when a password was set. So a token that etcd has refused stays outdated after an import, and
// one that etcd has accepted outlasts later changes, whether a client or a migration makes them.
func TestJWTsOfImportedUsers(t *testing.T) {
	users := []User{{Name: Root, Hash: []byte("r"), Roles: []string{Root}}, {Name: "app", Hash: []byte("a")}}
	more := []User{users[0], users[1], {Name: "new"}}
	for name, addUser := range map[string]func(*Store) error{
		"client":    func(s *Store) error { return s.Change(change(command.UserAdd, "new", "")) },
		"migration": func(s *Store) error { return s.Replace(recordsOf(true, 25, more, nil)) },
	} {
		stored := records{}
		Write(stored.SetAuth, true, 20, users, nil)
		s := reopened(t, stored)
		s.SetRules(Rules{LastingJWTs: true})
		check := func(when string) {
			t.Helper()
			if !outdated(s.Current(), Identity{"app", 19}) || outdated(s.Current(), Identity{"app", 20}) {
				t.Errorf("%s a change by a %s, the oldest valid token is not that of the import", when, name)
			}
		}
		check("before")
		if err := addUser(s); err != nil {
			t.Fatal(err)
		}
		check("after")
		if again := reopened(t, stored); describe(again) != describe(s) {
			t.Errorf("the records say\n%swant\n%s", describe(again), describe(s))
		}
	}
}
