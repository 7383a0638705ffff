// Licenses prints the licences and notices of everything that a program links: its own module, the other modules, and
// Go's standard library. It fails if one of them has no licence. scripts/release.sh runs it:
//
//	go run ./licenses ../cmd/holdfast linux/amd64 windows/amd64
package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: licenses DIRECTORY-OF-THE-PROGRAM GOOS/GOARCH...")
		os.Exit(2)
	}
	text, err := generate(os.Args[1], os.Args[2:])
	if err == nil {
		_, err = os.Stdout.Write(text)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "licenses:", err)
		os.Exit(1)
	}
}

var (
	licenseName = regexp.MustCompile(`(?i)(^|_)((un)?licen[cs]e|copying)([-._]|$)`)
	noticeName  = regexp.MustCompile(`(?i)^(notices?|patents|copyright)([-._]|$)`)
)

// generate returns the text for the program in dir. It has no paths of this machine, so every machine gives the same.
func generate(dir string, platforms []string) ([]byte, error) {
	components, err := linked(dir, platforms)
	if err != nil {
		return nil, err
	}
	text := []byte("This program contains the following software. The licences and notices follow the list.\n\n")
	for _, c := range components {
		text = fmt.Appendf(text, "  %s\n", c.name)
	}
	var failures []error
	for _, c := range components {
		texts, err := c.texts()
		text, failures = append(text, texts...), append(failures, err)
	}
	return text, errors.Join(failures...)
}

// texts returns the licences and notices in the component's folders, each under a heading.
func (c *component) texts() (all []byte, err error) {
	rule := strings.Repeat("=", 80)
	licensed := false
	for _, folder := range slices.Sorted(maps.Keys(c.folders)) {
		entries, err := os.ReadDir(filepath.Join(c.root, folder))
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if !isLegalText(entry) {
				continue
			}
			file := filepath.Join(folder, entry.Name())
			text, err := os.ReadFile(filepath.Join(c.root, file))
			if err != nil {
				return nil, err
			}
			all = fmt.Appendf(all, "\n%s\n%s: %s\n%[1]s\n\n%[4]s\n", rule, c.name, filepath.ToSlash(file), text)
			// A licence further down covers only code that the module has taken from elsewhere.
			if folder == "." && licenseName.MatchString(file) && len(bytes.TrimSpace(text)) > 0 {
				licensed = true
			}
		}
	}
	if !licensed {
		return nil, fmt.Errorf("%s has no licence in %s; use a version that has one, or do without it", c.name, c.root)
	}
	return all, nil
}

func isLegalText(entry os.DirEntry) bool {
	name := entry.Name()
	if entry.IsDir() || filepath.Ext(name) == ".go" {
		return false
	}
	return licenseName.MatchString(name) || noticeName.MatchString(name)
}
