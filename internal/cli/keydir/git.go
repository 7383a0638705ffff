package keydir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/internal/lib/lazy"
)

// ErrNotMeant is the cause of the refusals that the argument includeIgnored of ReadTree lifts.
var ErrNotMeant = errors.New("it may have files that are not meant as keys")

// editorFile matches the swap files, backups and locks of Vim, nano, Kate and Emacs.
var editorFile = lazy.Regexp(`^\..+\.(sw[a-p]|kate-swp)$|~$|^#.+#$|^\.#`)

// gitFacts is what git says about the paths of a listing.
type gitFacts struct {
	tracked, ignored map[string]bool
	ignoredByName    map[string]bool // see askAboutHidden
	absent           []string        // in order; see Tree
	ignoresAnyName   bool            // in the listing's folder
	failure          error           // of the first repository that has not answered
}

// askGit asks the repository around a listing, and each one within it, because git does not look into those.
func askGit(l *listing) *gitFacts {
	g := &gitFacts{tracked: map[string]bool{}, ignored: map[string]bool{}, ignoredByName: map[string]bool{}}
	repositories := l.repositories
	if !slices.Contains(repositories, ".") && isBelow(l.dir, ".git") {
		repositories = append(repositories, ".")
	}
	for _, folder := range repositories {
		g.failure = cmp.Or(g.failure, g.ask(l, folder))
	}
	// Only git knows the submodules. Without it, as in an archive of a commit, any empty folder can be one.
	unknown := g.failure != nil || !slices.Contains(repositories, ".")
	if unknown && (l.hasModules || isBelow(l.dir, ".gitmodules")) {
		g.absent = append(g.absent, l.empty...)
	}
	slices.Sort(g.absent)
	g.absent = slices.Compact(g.absent)
	return g
}

// isBelow reports whether a folder above dir has a name.
func isBelow(dir, name string) bool {
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		if _, err := os.Lstat(filepath.Join(parent, name)); err == nil {
			return true
		}
	}
	return false
}

// ask adds the facts of the repository that has a folder of the listing.
func (g *gitFacts) ask(l *listing, folder string) error {
	dir := filepath.Join(l.dir, folder)
	index, err := runGit(dir, "ls-files", "-z", "-t", "--stage")
	if err != nil {
		return err
	}
	for _, line := range index { // such as "H 100644 OBJECT 0<tab>PATH"
		facts, name, _ := strings.Cut(line, "\t")
		name = path.Join(folder, name)
		g.tracked[name] = true
		isSubmodule, isSparse := strings.Contains(facts, " 160000 "), strings.HasPrefix(facts, "S ")
		isMissing := l.entries[name] == nil || l.entries[name].mode.IsDir() && len(l.entries[name].children) == 0
		isSkipped := strings.Contains("/"+name, "/"+skippedNames)
		if (isSubmodule || isSparse) && isMissing && !isSkipped && !slices.Contains(l.repositories, name) {
			g.absent = append(g.absent, name)
		}
	}
	ignored, err := runGit(dir, "ls-files", "-z", "--others", "--ignored", "--exclude-standard")
	for _, name := range ignored {
		g.ignored[path.Join(folder, name)] = true
	}
	if folder == "." && len(ignored) > 0 {
		_, notIgnored := runGit(dir, "check-ignore", "--quiet", "--no-index", "any-name-of-a-file")
		if g.ignoresAnyName = notIgnored == nil; g.ignoresAnyName {
			g.askAboutHidden(dir, ignored)
		}
	}
	return err
}

// askAboutHidden finds the hidden files, such as .env, that git would also ignore at the top of the repository. Below
// an ignored folder git names only that folder's rule.
func (g *gitFacts) askAboutHidden(dir string, ignored []string) {
	for _, name := range ignored {
		base := path.Base(name)
		if _, asked := g.ignoredByName[base]; !asked && strings.HasPrefix(base, ".") {
			_, notIgnored := runGit(dir, "check-ignore", "--quiet", "--no-index", ":(top)"+base)
			g.ignoredByName[base] = notIgnored == nil
		}
	}
}

// repositoryVariables would make git answer for another repository than the one around a folder. A hook gets them.
var repositoryVariables = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_PREFIX",
	"GIT_OBJECT_DIRECTORY", "GIT_CEILING_DIRECTORIES"}

// runGit runs git in a folder, and returns the parts of its output, which end in zero bytes.
func runGit(dir string, args ...string) ([]string, error) {
	git := exec.Command("git", args...)
	git.Dir = dir
	git.Env = append(slices.DeleteFunc(git.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(repositoryVariables, name)
	}), "GIT_DISCOVERY_ACROSS_FILESYSTEM=1")
	out, err := git.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && len(exit.Stderr) > 0 {
		err = errors.New(string(bytes.TrimSpace(exit.Stderr)))
	}
	if err != nil {
		return nil, err
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 }), nil
}

// refuseUnmeant refuses the files that git ignores, and those of editors. A tracked file is always meant. So is a
// folder that git ignores as a whole, such as the output of a build, if it is the one that the user has named.
func (g *gitFacts) refuseUnmeant(l *listing) error {
	if g.failure != nil {
		return fmt.Errorf("%w, because git cannot say which it ignores: %w", ErrNotMeant, g.failure)
	}
	var ignored, ofEditors []string
	whole := g.ignoresAnyName
	for name, e := range l.entries {
		if e.mode.IsDir() {
			continue
		}
		whole = whole && (g.ignores(name) || g.tracked[name])
		switch {
		case g.tracked[name]:
		case editorFile().MatchString(path.Base(name)):
			ofEditors = append(ofEditors, name)
		case g.ignores(name):
			ignored = append(ignored, name)
		}
	}
	if whole {
		ignored = slices.DeleteFunc(ignored, func(name string) bool { return !g.ignoredByName[path.Base(name)] })
	}
	var reasons []string
	if len(ignored) > 0 {
		reasons = append(reasons, "git ignores "+Names(slices.Sorted(slices.Values(ignored))))
	}
	if len(ofEditors) > 0 {
		reasons = append(reasons, "an editor has left "+Names(slices.Sorted(slices.Values(ofEditors))))
	}
	if len(reasons) > 0 {
		return fmt.Errorf("%w: %s", ErrNotMeant, strings.Join(reasons, "; "))
	}
	return nil
}

// ignores reports whether git ignores a path. Of another repository in an ignored folder, it names only the top.
func (g *gitFacts) ignores(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if g.ignored[name] {
			return true
		}
	}
	return false
}
