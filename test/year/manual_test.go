package year

import (
	"io/fs"
	"os"
	"strings"
	"testing"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/testkit/manualtest"
)

// repository is the root of the repository, relative to this package.
const repository = "../.."

// A manual has the blocks of the procedures by their names.
type manual map[string]manualtest.Block

func readManual(t *testing.T) manual {
	t.Helper()
	pages, err := fs.Glob(os.DirFS(repository), "docs/operations/*.md")
	if err != nil {
		t.Fatal(err)
	}
	m := manual{}
	for _, page := range pages {
		for _, b := range readPage(t, page) {
			if other, exists := m[b.Procedure]; exists {
				t.Fatalf("%s and %s have the same name", other, b)
			} else if b.Procedure != "" {
				m[b.Procedure] = b
			}
		}
	}
	return m
}

func readPage(t *testing.T, page string) []manualtest.Block {
	t.Helper()
	blocks, err := manualtest.Read(repository, page)
	if err != nil {
		t.Fatal(err)
	}
	return blocks
}

// TestRemedies: the section that a remedy names has the block of a procedure.
func TestRemedies(t *testing.T) {
	sections := map[string]bool{}
	for _, b := range readManual(t) {
		anchor := strings.ReplaceAll(strings.ToLower(b.Section), " ", "-")
		sections[strings.TrimPrefix(b.Page, "docs/")+"#"+anchor] = true
	}
	for _, r := range remedy.All {
		if r.Block != "" && !sections[r.Block] {
			t.Errorf("the remedy %s leads to %s, which has no procedure", r.Name, r.Block)
		}
	}
}

// TestBlocks: each procedure has its blocks in the manual, and walks run each block that is left to them.
func TestBlocks(t *testing.T) {
	m, used := readManual(t), map[string]bool{}
	for _, p := range procedures {
		for _, name := range p.blocks {
			used[name] = true
			if m[name].Variables() == nil {
				t.Errorf("the manual has no block %s that begins with its variables", name)
			}
		}
	}
	for name, b := range m {
		if b.Parsed && !used[name] {
			t.Errorf("no test runs %s", b)
		}
	}
}
