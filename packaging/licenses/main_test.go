package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// program writes a program that links one other module, and only on Windows. That module gets a file with this name and
// text in its top folder.
func program(t *testing.T, name, text string) string {
	files := fstest.MapFS{}
	for name, text := range map[string]string{
		"go.mod":              "module own\ngo 1.27\nrequire lib v1.2.3\nreplace lib => ./lib\n",
		"LICENSE":             "own licence",
		"main.go":             "package main\nfunc main() {}\n",
		"main_windows.go":     "package main\nimport _ \"lib/taken/used\"\n",
		"lib/go.mod":          "module lib\ngo 1.27\n",
		"lib/NOTICE.txt":      "the notice",
		"lib/taken/COPYING":   "licence of taken code",
		"lib/taken/used/a.go": "package used\n",
		"lib/unused/LICENSE":  "licence of unused code",
		"lib/" + name:         text,
	} {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

var platforms = []string{"windows/amd64", "linux/arm64"}

func TestTexts(t *testing.T) {
	dir := program(t, "License.md", "the module's licence")
	text, err := generate(dir, platforms)
	if err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string]bool{
		"  own\n  Go\n  lib v1.2.3\n": true,
		"own licence":                 true,
		"The Go Authors":              true,
		"\nGo: PATENTS\n":             true,
		"the module's licence":        true,
		"the notice":                  true,
		"licence of taken code":       true,
		"licence of unused code":      false,
		dir:                           false,
	} {
		if strings.Contains(string(text), part) != want {
			t.Errorf("want %q: %t, in:\n%s", part, want, text)
		}
	}
}

// TestModuleWithoutLicense: a notice, a folder's licence, an empty file and source code do not count as a licence.
func TestModuleWithoutLicense(t *testing.T) {
	for name, text := range map[string]string{"README": "text", "LICENSE": "\n", "license.go": "package lib\n"} {
		_, err := generate(program(t, name, text), platforms)
		if err == nil || !strings.Contains(err.Error(), "lib v1.2.3 has no licence") {
			t.Errorf("with %s: %v", name, err)
		}
	}
}
