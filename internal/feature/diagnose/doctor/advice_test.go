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

// The steps for a lost majority are never offered to a cluster that has a quorum, and never as the next command.
func TestOutageRemediesNeedOutage(t *testing.T) {
	t.Parallel()
	offered, dangerous := 0, regexp.MustCompile(`^holdfast (recover|restore|member add)`)
	for seed := range uint64(200) {
		for _, s := range randomWorld(seed).summaries() {
			for _, f := range s.Findings {
				if !strings.Contains(f.Advice, "the majority is lost for good") || f.ID == "foreign-peer" {
					continue
				}
				if offered++; s.Verdict.Health != Unavailable || dangerous.MatchString(s.Verdict.Next) {
					t.Errorf("seed %d: %+v with %+v", seed, f, s.Verdict)
				}
			}
		}
	}
	if offered < 50 {
		t.Errorf("the remedies were offered only %d times", offered)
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
