package record

import (
	"os"
	"testing"
)

// A record names a commit only as far as that commit was measured, and a run replaces no other row (R1).
func TestCommitOfRecord(t *testing.T) {
	t.Chdir(t.TempDir())
	commit, err := output("sh", "-ec", `git init -q; echo /bin/ >.gitignore; git add .
		git -c user.name=test -c user.email=test@example.org commit -qm first; git rev-parse --short=8 HEAD`)
	if err != nil {
		t.Fatal(err)
	}
	runs := []struct{ row, changed, binary, want string }{
		{"page", "page.md", "", commit},
		{"binary", "page.md", "other", ""},
		{"code", "main.go", "", commit + "+changes"},
	}
	for _, c := range runs {
		if err := os.WriteFile(c.changed, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := Begin("make bench", c.binary, "").Save(c.row, NewFigures()); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range runs {
		if r, err := Read(Fresh, c.row); err != nil || r.Commit != c.want {
			t.Errorf("%s: the commit is %q, want %q: %v", c.row, r.Commit, c.want, err)
		}
	}
}
