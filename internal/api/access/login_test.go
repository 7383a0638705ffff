package access

import (
	"testing"

	"holdfast/internal/state/auth"
)

// A login ends with a new password. It survives when the cluster only dates a password that was imported from etcd.
func TestLoginAndItsPassword(t *testing.T) {
	imported := &auth.User{Hash: []byte("old")}
	for _, c := range []struct {
		name    string
		undated *auth.User
		now     *auth.User
		valid   bool
	}{
		{"unchanged", nil, &auth.User{Hash: []byte("old"), Since: 5}, true},
		{"set again", nil, &auth.User{Hash: []byte("old"), Since: 6}, false},
		{"dated", imported, &auth.User{Hash: []byte("old"), Since: 6}, true},
		{"imported and changed", imported, &auth.User{Hash: []byte("new"), Since: 6}, false},
		{"imported and deleted", imported, nil, false},
	} {
		if got := (Login{authRevision: 5, undated: c.undated}).fits(c.now); got != c.valid {
			t.Errorf("%s: the login is valid: %v", c.name, got)
		}
	}
}
