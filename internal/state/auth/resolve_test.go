package auth

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"holdfast/internal/state/command"
)

func readingRole(name string, keys ...command.Interval) command.LoadedRole {
	role := command.LoadedRole{Name: name}
	for _, i := range keys {
		role.Permissions = append(role.Permissions, command.Permission{Type: command.Read, Interval: i})
	}
	return role
}

// However many roles a user has, and wherever one ends and the next begins, it may read what their merged keys cover.
func TestKeysOfManyRoles(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	interval := func(longest int) command.Interval {
		start := byte(1 + r.IntN(40))
		ends := [][]byte{nil, {start, 0}, {start + byte(r.IntN(longest))}, {start + byte(r.IntN(longest))}}
		if r.IntN(60) == 0 {
			return command.NewInterval([]byte{start}, []byte{0})
		}
		return command.NewInterval([]byte{start}, ends[r.IntN(len(ends))])
	}
	for range 300 {
		l := &command.AccessLoad{Revision: 1, Users: []command.LoadedUser{{Name: "u"}}}
		var want command.Spans
		for i := range r.IntN(3 * maxSharedRoles) {
			first, second := interval(6), interval(6)
			l.Roles = append(l.Roles, readingRole(fmt.Sprintf("r%02d", i), first, second))
			l.Users[0].Roles = append(l.Users[0].Roles, l.Roles[i].Name)
			want = want.Add(first).Add(second)
		}
		s, id := NewSnapshot(true, l), Identity{"u", 1}
		want = want.Normalize()
		if got, err := s.Readable(id); err != nil || !slices.EqualFunc(got, want, sameKeys) {
			t.Fatalf("the user may read %+v, want %+v: %v", got, want, err)
		}
		for range 50 {
			keys := interval(20)
			if got := s.Allow(id, &Read{keys}, nil) == nil; got != want.Cover(keys) {
				t.Fatalf("%+v is allowed: %v, with the roles %+v", keys, got, l.Roles)
			}
		}
	}
}

func sameKeys(a, b command.KeySpan) bool {
	return a.Start == b.Start && a.Open == b.Open && (a.Open || a.End == b.End)
}

// A user has no copy of a large role, also if it has more roles than it shares.
func TestUsersShareALargeRole(t *testing.T) {
	key := func(name string) command.Interval { return command.NewInterval([]byte(name), nil) }
	l := &command.AccessLoad{Users: []command.LoadedUser{{Name: "u"}}}
	for i := range 2 * maxSharedRoles {
		name := fmt.Sprintf("r%02d", i)
		l.Roles, l.Users[0].Roles = append(l.Roles, readingRole(name, key(name))), append(l.Users[0].Roles, name)
	}
	l.Roles = append(l.Roles, readingRole("shared", key("x"), key("y"), key("z")))
	l.Users[0].Roles = append(l.Users[0].Roles, "shared")
	s := NewSnapshot(true, l)
	ofUser, _ := s.User("u").Keys()
	ofRole, _ := s.Role("shared").Keys()
	if len(ofUser) != maxSharedRoles+1 || &ofUser[0][0] != &ofRole[0] {
		t.Errorf("the user has the keys %+v", ofUser)
	}
}
