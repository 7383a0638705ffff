package doctor

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/testkit/servertest"
)

// With no known fact, each condition has a step, and no next command changes anything (Y6). Only the remedy for an
// empty password has no precondition.
func TestNextCommandIsSafe(t *testing.T) {
	safe := regexp.MustCompile(`^$|^holdfast ((follow |secret )?status|doctor|events|du|top|archive)( --|$)`)
	for _, c := range append([]condition{{id: "foreign-peer", advice: adviceStaleObservers}}, conditions...) {
		steps, next := renderer{}.stepsOf(c.id, c.advice, func(text string) string { return text })
		if len(steps) == 0 || !safe.MatchString(next) && c.id != "root-without-password" {
			t.Errorf("%s has the steps %v, and the next command %q", c.id, steps, next)
		}
	}
}

// A file that may not be read is not damaged, so nobody is advised to give up the directory.
func TestClosedFileIsNoDamage(t *testing.T) {
	dir, noticed := stopped(t), 0
	err := filepath.WalkDir(dir, func(closed string, _ fs.DirEntry, err error) error {
		deny := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Path == closed && op.Kind != errorfs.OpStat {
				return &fs.PathError{Op: "open", Path: closed, Err: syscall.EACCES}
			}
			return nil
		})
		for _, f := range diagnose(t, dir, func(o *DirectoryOptions) { o.FS = errorfs.Wrap(vfs.Default, deny) }) {
			if f.ID == "directory-unreadable" {
				noticed++
			} else if f.Severity == Error {
				t.Errorf("%s: %+v", closed, f)
			}
		}
		return err
	})
	if err != nil || noticed < 5 {
		t.Errorf("%d closed files were noticed: %v", noticed, err)
	}
}

func TestLogInsideTheDirectoryIsNotForeign(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s := servertest.StartIn(t, dir, "--wal-dir="+filepath.Join(dir, "fast", "disk"))
	s.Stop()
	write1(t, nil, dir, "notes")
	found := diagnose(t, dir)
	only(t, found, "foreign-file", dir+"/notes does not belong in a data directory.")
	if !strings.HasPrefix(found[0].Advice, "See ") { // it could be an audit file or an archive
		t.Error(found[0].Advice)
	}
}
