package holdfasttest_test

import (
	"crypto/rand"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The manual's commands and its test work outside of the checkout, with Holdfast fetched by git. A library that keeps
// its tests in a separate module does not break "go mod tidy" for its users, and one that does not breaks it.
//
// The version v0.0.0 is also that in test/e2e/browser/go.mod, so both share the compiled packages.
func TestOutsideOfTheCheckoutIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds other modules")
	}
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("it needs git: apt install git")
	}
	t.Parallel()
	commands := blocksOfManual("bash")
	addHoldfast, makeTestModule := commands[0], commands[1]

	o := newOutside(t)
	o.write("library/go.mod", "module example.com/library\ngo 1.27.0\n")
	o.write("library/library.go", "package library\n")
	o.write("library/internal/part/part.go", "package part\n")
	o.run("library", makeTestModule)
	o.write("library/faulttests/manual_test.go", blocksOfManual("go")[0])
	o.write("library/faulttests/part_test.go", `package faulttests; import _ "example.com/library/internal/part"`)
	o.write("library/faulttests/go.sum", string(must(os.ReadFile("../go.sum")))) // in place of the checksum database
	if output := o.run("library/faulttests", addHoldfast); !strings.Contains(output, "ok  \texample.com/library") {
		t.Errorf("the manual's test has not run:\n%s", output)
	}
	version := o.run("library/faulttests", "go list -m go.etcd.io/etcd/client/v3")
	if !strings.Contains(version, "v3.7.") {
		t.Errorf("the manual names clientv3 3.7, but the module gets %s", version)
	}

	o.write("user/go.mod", "module example.com/user\ngo 1.27.0\n")
	o.write("user/user.go", `package user; import _ "example.com/library"`)
	o.run("user", "go mod edit -require example.com/library@v0.0.0 -replace example.com/library=../library")
	if modules := o.run("user", "go mod tidy; go list -m all"); strings.Count(modules, "\n") != 2 {
		t.Errorf("the library's user gets more than the library:\n%s", modules)
	}

	// Now the library imports the package itself, from a clone.
	o.write("library/library_test.go", `package library; import _ "holdfast/holdfasttest"`)
	o.run("library", `cp faulttests/go.sum .
		go mod edit -require holdfast@v0.0.0 -replace "holdfast=$CHECKOUT"
		go mod tidy`)
	if output := o.run("user", "! go mod tidy"); !strings.Contains(output, `malformed module path "holdfast"`) {
		t.Errorf("the library's user does not get the error that the manual names:\n%s", output)
	}
}

// blocksOfManual returns the code blocks in a language. The page marks its commands as bash, because test/e2e runs
// those marked as sh, on machines without Go.
func blocksOfManual(language string) (blocks []string) {
	page := string(must(os.ReadFile("../docs/go-tests.md")))
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

// outside is a directory in which the manual's git URL leads to a local repository with the files of the checkout.
type outside struct {
	t    *testing.T
	dir  string
	host string // replaces the manual's host, so that no two runs share entries of the module cache
}

func newOutside(t *testing.T) outside {
	o := outside{t, t.TempDir(), strings.ToLower(rand.Text()) + ".invalid"}
	o.run(".", `
		git config --global user.name test
		git config --global user.email test@example.com
		git config --global core.compression 0
		git config --global protocol.allow never
		git config --global protocol.file.allow always
		git config --global "url.file://$PWD/.insteadOf" https://git.example.com/you/
		git init --quiet --bare --initial-branch=main holdfast.git
		export GIT_DIR=$PWD/holdfast.git GIT_WORK_TREE=$CHECKOUT
		git add --all
		git -c gc.auto=0 commit --quiet --message=test`)
	// The test shares the machine's module cache, or it would download all dependencies in each run.
	cache := strings.TrimSpace(o.run(".", "go env GOMODCACHE"))
	t.Cleanup(func() { o.removeFrom(cache) })
	return o
}

// run runs a script in a subdirectory, and returns its output.
func (o outside) run(dir, script string) string {
	o.t.Helper()
	shell := exec.CommandContext(o.t.Context(), "bash", "-ec", strings.ReplaceAll(script, "git.example.com", o.host))
	shell.Dir = filepath.Join(o.dir, dir)
	for _, variable := range shell.Environ() {
		// Within a git hook, these would point to the developer's repository and index.
		if !strings.HasPrefix(variable, "GIT_") {
			shell.Env = append(shell.Env, variable)
		}
	}
	shell.Env = append(shell.Env, "CHECKOUT="+must(filepath.Abs("..")), "GOWORK=off", "GOSUMDB=off",
		"GONOPROXY="+o.host, "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL="+filepath.Join(o.dir, "gitconfig"))
	output, err := shell.CombinedOutput()
	if err != nil {
		o.t.Fatalf("in %s:\n%s\n%v\n%s", dir, script, err, output)
	}
	return string(output)
}

func (o outside) write(name, content string) {
	o.t.Helper()
	name = filepath.Join(o.dir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		o.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
		o.t.Fatal(err)
	}
}

// removeFrom removes from the module cache what was fetched from this run's host.
func (o outside) removeFrom(cache string) {
	fetched := []string{filepath.Join(cache, o.host), filepath.Join(cache, "cache", "download", o.host)}
	for _, info := range must(filepath.Glob(filepath.Join(cache, "cache", "vcs", "*.info"))) {
		if url, _ := os.ReadFile(info); strings.Contains(string(url), o.host) {
			clone := strings.TrimSuffix(info, ".info")
			fetched = append(fetched, clone, clone+".lock", info)
		}
	}
	for _, root := range fetched {
		// Go makes the directories read-only. RemoveAll reports it if one stays so.
		_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { return os.Chmod(path, 0o700) })
		if err := os.RemoveAll(root); err != nil {
			o.t.Error(err)
		}
	}
}
