package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/lib/directory"
)

func TestRefusedFileNamesItsOwner(t *testing.T) {
	dir, owner := t.TempDir(), uint32(os.Geteuid())
	const other = 54321
	advice := fmt.Sprintf("%s belongs to %s, but this process runs as 54321. Only if", dir, directory.UserName(owner))
	for _, c := range []struct {
		path    string
		cause   error
		self    uint32
		advised bool
	}{
		{dir, syscall.EACCES, other, true},
		{dir + "/member/LOCK", syscall.EACCES, other, true},
		{dir, syscall.EACCES, owner, false},
		{dir, syscall.EIO, other, false},
		{dir + ".key", syscall.EACCES, other, false},
	} {
		err := explainOwner(fmt.Errorf("check: %w", &fs.PathError{Op: "open", Path: c.path, Err: c.cause}), c.self, "", dir)
		if !errors.Is(err, c.cause) || strings.Contains(err.Error(), advice) != c.advised || strings.Contains(err.Error(), "chown -R 54321 "+dir) != c.advised {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
