package doctor

import (
	"testing"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
)

// TestEncryptedDirectory checks that a missing or wrong key is named, and is the only finding.
func TestEncryptedDirectory(t *testing.T) {
	t.Parallel()
	key, wrong := crypt.NewMasterKey(), crypt.NewMasterKey()
	m := single(t, "--encryption-key="+crypttest.KeyFile(t, key))
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	with := func(key crypt.FileKey) []Finding {
		return diagnose(t, m.dir, func(o *DirectoryOptions) { o.Keys = crypttest.Keyring(t, crypttest.KeyFile(t, key)) })
	}
	if found := with(key); len(found) > 0 {
		t.Errorf("with the key: %v", found)
	}
	begin := m.dir + " is encrypted, and its store was not examined: the encryption key is "
	only(t, diagnose(t, m.dir), "directory-key-needed", begin+"missing: the data needs "+key.String()+"; give it with --encryption-key.")
	only(t, with(wrong), "directory-key-needed", begin+"wrong: the data needs "+key.String()+", but --encryption-key has "+wrong.String()+".")
}
