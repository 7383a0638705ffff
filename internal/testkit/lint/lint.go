// Package lint has those rules for code and documents that no stock linter has; .golangci.yml has the
// others. The rules run as tests. A finding names the file, the line and the problem, and the test
// also prints the rule's reason.
//
// Invariants:
//
//	L1  A rule is a function of a Tree, which is the repository or some files that a test makes up.
//	L2  Each rule has a test in which it finds a violation.
//	L3  An exception is in a table next to its rule, with a reason. An exception that is no longer
//	    needed is a finding.
//
// Use: go test ./internal/testkit/lint, which make lint does.
package lint

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Finding is a violation of a rule.
type Finding struct {
	// Path is relative to the root of the repository, with slashes.
	Path string
	// Line is the number of the line, from 1. 0 means the whole file.
	Line int
	// What describes the violation.
	What string
}

// Rule is a rule for code or documents.
type Rule struct {
	// Name is a few words with hyphens.
	Name string
	// Reason says why the project has the rule.
	Reason string
	// Check returns the violations in a tree, sorted by file.
	Check func(t Tree) []Finding
}

// Rules returns all rules.
func Rules() []Rule {
	return []Rule{
		layerOrder, bannedImports, noGoroutines, fileNames, noMachinePaths, noDeadLinks, noSleepInTests, lazyPatterns,
	}
}

// Tree is a set of files.
type Tree struct {
	files []File
}

// File is a text file of a Tree.
type File struct {
	// Path is relative to the root, with slashes.
	Path string
	// Content is the whole file.
	Content string

	syntax *ast.File // nil if the file is not Go or does not parse
	tokens *token.FileSet
}

// newTree returns a Tree of these files. The keys are their paths.
func newTree(content map[string]string) Tree {
	var t Tree
	for name, text := range content {
		f := File{Path: name, Content: text}
		if f.isGo() {
			f.tokens = token.NewFileSet()
			// The compiler reports files that do not parse.
			f.syntax, _ = parser.ParseFile(f.tokens, name, text, parser.ParseComments|parser.SkipObjectResolution)
		}
		t.files = append(t.files, f)
	}
	slices.SortFunc(t.files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	return t
}

// textSuffixes and textNames define which files are read. Other files may be binary. Only the names
// of pictures are needed, to check links.
var (
	textSuffixes = []string{".go", ".md", ".sh", ".py", ".mod", ".txt", ".yml", ".yaml", ".json", ".proto", ".js", ".css", ".html"}
	pictures     = []string{".png", ".svg"}
	textNames    = []string{"Makefile", "run", ".gitignore", "LICENSE"}
)

// readTree reads the repository at root, without testdata.
func readTree(root string) (Tree, error) {
	content := map[string]string{}
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			if slices.Contains([]string{".git", "testdata", "bin"}, entry.Name()) {
				return filepath.SkipDir
			}
			return nil
		}
		relative, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		relative = filepath.ToSlash(relative)
		if slices.Contains(pictures, path.Ext(name)) {
			content[relative] = ""
			return nil
		}
		if !slices.Contains(textSuffixes, path.Ext(name)) && !slices.Contains(textNames, entry.Name()) || !entry.Type().IsRegular() {
			return nil
		}
		text, err := os.ReadFile(name)
		content[relative] = string(text)
		return err
	})
	if err != nil {
		return Tree{}, fmt.Errorf("read the repository: %w", err)
	}
	return newTree(content), nil
}

func (f File) isGo() bool   { return strings.HasSuffix(f.Path, ".go") }
func (f File) isTest() bool { return strings.HasSuffix(f.Path, "_test.go") }

// nestedModules have their own go.mod, so that their dependencies stay out of the product.
var nestedModules = []string{"bench", "packaging", "test/e2e/browser", "test/etcd", "test/h2spec", "test/kube", "test/kubestorage", "test/parity", "test/robustness", "test/s3"}

func (f File) inNestedModule() bool {
	return slices.ContainsFunc(nestedModules, func(module string) bool { return within(f.dir(), module) })
}

// goFiles yields the Go files that could be parsed.
func (t Tree) goFiles(yield func(File) bool) {
	for _, f := range t.files {
		if f.syntax != nil && !yield(f) {
			return
		}
	}
}

func (f File) finding(pos token.Pos, format string, args ...any) Finding {
	return Finding{f.Path, f.tokens.Position(pos).Line, fmt.Sprintf(format, args...)}
}

// eachLine calls do with each line of f and its number, from 1.
func (f File) eachLine(do func(n int, line string)) {
	n := 0
	for line := range strings.SplitSeq(f.Content, "\n") {
		n++
		do(n, line)
	}
}
