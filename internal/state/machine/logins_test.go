package machine

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// importedHarness returns a machine with the users root and app, as an import from etcd leaves them.
func importedHarness(t *testing.T, fs vfs.FS) *harness {
	r := createHarness(t, fs, mvcc.Options{}, Options{})
	users := []auth.User{{Name: "root", Hash: []byte("1"), Roles: []string{"root"}}, {Name: "app", Hash: []byte("2")}}
	auth.Write(func(key, value []byte) {
		if err := r.db.Set(key, value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}, true, 20, users, nil)
	r.close(true)
	return openHarness(t, fs, mvcc.Options{}, Options{})
}

// applyAll applies commands of the member itself as one entry, a second after the last one.
func (r *harness) applyAll(commands ...any) {
	entry := command.Entry{Elapsed: uint64(r.last) * second}
	for _, c := range commands {
		entry.Commands = append(entry.Commands, encodeAny(c, r.Auth().Snapshot().Revision()))
	}
	r.apply(command.AppendEntry(nil, &entry))
}

func numberedToken(n int) command.TokenID { return sha256.Sum256(fmt.Append(nil, n)) }

// loginHistory takes imported users through logins, uses of tokens and changes at a machine version. It returns the
// digest and the number of tokens after each step.
func loginHistory(t *testing.T, version uint32) string {
	fs := vfs.NewMem()
	r := importedHarness(t, fs)
	defer func() { r.close(false) }()
	var text strings.Builder
	step := func(name string, commands ...any) {
		r.applyAll(commands...)
		fmt.Fprintf(&text, "%016x %5d tokens: %s\n", r.State().Digest, r.Auth().Tokens(), name)
	}
	issued := 0
	logins := func(user string, count int, ttl uint64) (commands []any) {
		for range count {
			commands = append(commands, &command.TokenGrant{User: user, Token: numberedToken(issued), TTL: ttl})
			issued++
		}
		return commands
	}
	const long = 1000 * second
	step("raise the version", &command.VersionRaise{Version: version})
	step("add a user", &command.AuthChange{Op: command.UserAdd, User: "new", Hash: []byte("3")})
	step("two logins of app", logins("app", 2, long)...)
	step("logins of root with a short TTL", logins("root", 3, second)...)
	step("logins of app up to the limit", logins("app", 1<<16-2, long)...)
	use := command.TokenUse{Token: numberedToken(0), Used: uint64(r.last) * second}
	step("use the first token; those of root expire", &command.TokenTouch{Uses: []command.TokenUse{use}})
	r.close(true)
	r = openHarness(t, fs, mvcc.Options{}, Options{})
	step("restart, and three logins beyond the limit", logins("app", 3, long)...)
	for n := range 2 {
		fmt.Fprintf(&text, "token %d exists: %v\n", n, r.Auth().Token(numberedToken(n)) != nil)
	}
	step("a login of another user", logins("new", 1, long)...)
	step("a new password for app", &command.AuthChange{Op: command.UserChangePassword, User: "app", Hash: []byte("4")})
	return text.String()
}

// What logins and changes of users do to the store is fixed for each machine version (I5). Release 0.6.0 has written
// the file of version 7.
func TestGoldenLogins(t *testing.T) {
	for version := uint32(RolesVersion); version <= Latest(); version++ {
		path, got := fmt.Sprintf("testdata/logins-v%d.golden", version), loginHistory(t, version)
		if *rewrite && version == Latest() {
			if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(path); err != nil || string(want) != got {
			t.Errorf("machine version %d gives\n%sbut %s has (%v)\n%s", version, got, path, err, want)
		}
	}
}

// The rule for JSON web tokens changes with the entry that raises the version, and holds after a restart.
func TestRulesFollowVersion(t *testing.T) {
	fs := vfs.NewMem()
	r := importedHarness(t, fs)
	defer func() { r.close(false) }()
	r.applyAll(&command.VersionRaise{Version: TokensVersion - 1}, &command.AuthChange{Op: command.UserAdd, User: "ann"})
	token := auth.Identity{Name: "ann", Revision: r.Auth().Snapshot().Revision()}
	r.applyAll(&command.AuthChange{Op: command.UserAdd, User: "bob"})
	checkAcrossRestart := func(want error) {
		t.Helper()
		for range 2 {
			users := r.Auth().Snapshot()
			if _, err := users.Readable(users.Refresh(token)); !errors.Is(err, want) {
				t.Errorf("at version %d the token gets %v, want %v", r.State().MachineVersion, err, want)
			}
			r.close(true)
			r = openHarness(t, fs, mvcc.Options{}, Options{})
		}
	}
	checkAcrossRestart(auth.ErrOldRevision)
	r.applyAll(&command.VersionRaise{Version: TokensVersion})
	checkAcrossRestart(nil)
}
