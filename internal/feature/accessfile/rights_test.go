package accessfile

import (
	"math/rand/v2"
	"slices"
	"testing"

	"holdfast/internal/state/auth"
)

// Comparing role by role finds the same as comparing all keys of a user.
func TestGainsOfUsers(t *testing.T) {
	keysOf := func(u *auth.User) (r rights) {
		if u != nil {
			read, write := u.Keys()
			r = rights{read.Merged(), write.Merged()}
		}
		return r
	}
	random, found := rand.New(rand.NewPCG(3, 4)), 0
	for range 500 {
		from, to := oddState(random), oddState(random)
		g := newGains(from, to)
		for _, name := range to.Users() {
			if from.IsRoot(name) || to.IsRoot(name) {
				continue
			}
			old, now := keysOf(from.User(name)), keysOf(to.User(name))
			want := rights{now.read.Without(old.read), now.write.Without(old.write)}.lines()
			if got := g.ofUser(name); !slices.Equal(got, want) {
				t.Fatalf("%q gains %q, want %q", name, got, want)
			}
			found += len(want)
		}
	}
	if found == 0 {
		t.Error("nobody has gained anything")
	}
}
