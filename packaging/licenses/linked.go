package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// component is a module, or Go's standard library.
type component struct {
	name    string // with its version
	root    string
	folders map[string]bool // those of its linked packages and all above them, relative to root
}

// listedPackage is a part of what "go list" says about a package.
type listedPackage struct {
	Dir, Root string
	Module    *struct{ Path, Version, Dir string } // nil in the standard library
}

// linked returns what the program in dir links on any of the platforms. Its own module comes first, and the others are
// sorted by name.
func linked(dir string, platforms []string) ([]*component, error) {
	byName := map[string]*component{}
	var last *component
	for _, platform := range platforms {
		packages, err := listPackages(dir, platform)
		if err != nil {
			return nil, fmt.Errorf("list the packages for %s: %w", platform, err)
		}
		for _, p := range packages {
			name, root := "Go", p.Root
			if m := p.Module; m != nil {
				name, root = strings.TrimSpace(m.Path+" "+m.Version), m.Dir
			}
			if byName[name] == nil {
				byName[name] = &component{name: name, root: root, folders: map[string]bool{".": true}}
			}
			last = byName[name]
			folder, err := filepath.Rel(root, p.Dir)
			if err != nil {
				return nil, fmt.Errorf("find the files of %s: %w", name, err)
			}
			for ; folder != "."; folder = filepath.Dir(folder) {
				last.folders[folder] = true
			}
		}
	}
	components := []*component{last} // "go list" names the program after all that it imports
	delete(byName, last.name)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		components = append(components, byName[name])
	}
	return components, nil
}

// listPackages returns the packages of the program in dir, with the environment's CGO_ENABLED. It compiles nothing.
func listPackages(dir, platform string) (packages []listedPackage, err error) {
	system, architecture, _ := strings.Cut(platform, "/")
	list := exec.Command("go", "list", "-C", dir, "-deps", "-json=Dir,Root,Module", ".")
	list.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+architecture)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, err
	}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}
