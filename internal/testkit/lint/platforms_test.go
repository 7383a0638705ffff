package lint

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The binary and the public packages have no type error on the other systems of a release. A cross build would take minutes.
func TestOtherSystemsIntegration(t *testing.T) {
	for system, arch := range map[string]string{"windows": "amd64", "darwin": "arm64"} {
		t.Run(system, func(t *testing.T) {
			list := exec.Command("go", "list", "-C", repository, "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap", "./cmd/holdfast", "./holdfasttest", "./holdfastpb")
			list.Env, list.Stderr = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0"), t.Output()
			out, err := list.Output()
			if err != nil {
				t.Fatal(err)
			}
			tokens, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
			for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // each comes after its imports
				p := listedPackage{checked: checked}
				if err := packages.Decode(&p); err != nil {
					t.Fatal(err)
				}
				if p.ImportPath != "unsafe" {
					checked[p.ImportPath] = p.check(t, tokens, arch)
				}
			}
			if checked["holdfast/cmd/holdfast"] == nil {
				t.Error("the binary was not checked")
			}
		})
	}
}

// listedPackage is a package as go list prints it.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	checked         map[string]*types.Package
}

// Import implements types.Importer.
func (p listedPackage) Import(path string) (*types.Package, error) {
	return p.checked[cmp.Or(p.ImportMap[path], path)], nil
}

// check reports the package's type errors. Of a dependency, it checks only the declarations.
func (p listedPackage) check(t *testing.T, tokens *token.FileSet, arch string) *types.Package {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(tokens, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	config := types.Config{
		Importer: p, Sizes: types.SizesFor("gc", arch), Error: func(err error) { t.Error(err) },
		IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, "holdfast"),
	}
	checked, _ := config.Check(p.ImportPath, tokens, files, nil)
	return checked
}
