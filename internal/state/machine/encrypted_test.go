package machine

import (
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/storage/cryptfs"
)

// testKey is not nil while TestEncrypted runs.
var testKey *crypt.DataKey

// keyed returns the file system for a store in fs.
func keyed(fs vfs.FS) vfs.FS {
	if testKey == nil {
		return fs
	}
	return cryptfs.New(fs, testKey)
}

// TestEncrypted runs the tests of crashes with an encrypted store.
func TestEncrypted(t *testing.T) {
	testKey = crypt.NewDataKey()
	defer func() { testKey = nil }()
	t.Run("replay", TestReplayAfterCrash)
	t.Run("members", TestMemberCommandsBeforeACrash)
	if os.Getenv("HOLDFAST_ALL_ENCRYPTED") != "" {
		t.Run("spills", TestSpillCrash)
		t.Run("leases", TestLeaseSpillCrashIntegration)
	}
}
