package manual

import (
	"bytes"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/yuin/goldmark/v2/ast"
	"golang.org/x/net/html"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// attributes returns the values of all attributes in a page, by their names.
func attributes(page []byte) map[string][]string {
	found := map[string][]string{}
	for n := range must(html.Parse(bytes.NewReader(page))).Descendants() {
		for _, a := range n.Attr {
			found[a.Key] = append(found[a.Key], a.Val)
		}
	}
	return found
}

// TestLinks (D2): every link, anchor and picture is in the site, and only links may name another site.
func TestLinks(t *testing.T) {
	exists, pages := map[string]bool{}, map[string]map[string][]string{}
	for name, content := range must(Render(Options{})) {
		exists[name+"#"] = true
		if path.Ext(name) == ".html" {
			pages[name] = attributes(content)
		}
		for _, id := range pages[name]["id"] {
			if exists[name+"#"+id] {
				t.Errorf("%s has the anchor %q twice", name, id)
			}
			exists[name+"#"+id] = true
		}
	}
	for name, page := range pages {
		for _, kind := range []string{"href", "src", "action"} {
			for _, link := range page[kind] {
				to, file := must(url.Parse(link)), name
				if to.IsAbs() && kind == "href" {
					continue
				}
				if to.Path != "" {
					file = path.Join(path.Dir(name), to.Path)
				}
				if path.IsAbs(to.Path) || !exists[file+"#"+to.Fragment] {
					t.Errorf("%s: %s leads nowhere", name, link)
				}
			}
		}
	}
}

// TestNothingIsLost: the site has every file of docs, and the navigation has every page for users. No page has HTML
// other than comments, because the renderer would omit it.
func TestNothingIsLost(t *testing.T) {
	site := must(Render(Options{}))
	err := fs.WalkDir(os.DirFS("../../.."), "docs", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || file == "docs/embed.go" {
			return err
		}
		content := site[siteName(file)]
		forUsers := isPage(file) && file != contentsFile && !strings.HasPrefix(file, "docs/dev/")
		if content == nil {
			t.Errorf("docs/embed.go does not cover %s", file)
		} else if forUsers && !bytes.Contains(content, []byte(`aria-current="page"`)) {
			t.Errorf("no list in %s links to %s, so it is not in the navigation", contentsFile, file)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for file, source := range must(embeddedSources()) {
		if !isPage(file) {
			continue
		}
		for _, n := range descendants(parse(source)) {
			if n.Kind() != ast.KindRawHTML && n.Kind() != ast.KindHTMLBlock {
				continue
			}
			if raw := bytes.TrimSpace(source[n.Pos():]); !bytes.HasPrefix(raw, []byte("<!--")) {
				t.Errorf("%s: readers would not see the HTML at %.30q; put it in backquotes", file, raw)
			}
		}
	}
}

// TestSameFiles checks D4, which a reproducible release needs.
func TestSameFiles(t *testing.T) {
	if !maps.EqualFunc(must(Render(Options{})), must(Render(Options{})), bytes.Equal) {
		t.Error("two runs give different files")
	}
}

// TestRendering checks anchors (D3), each kind of link, the navigation and the index with a small manual.
func TestRendering(t *testing.T) {
	s := sources{
		contentsFile: []byte("# Contents\n\n**Use**\n\n- [first](deep/a.md), and [again](deep/a.md#limits)\n"),
		"docs/deep/a.md": []byte("# A & B\n\n## The `--name`, and 1.5\n\n" +
			"[up](../README.md#contents) [folder](../../monitoring) [rules](../../monitoring/a.yaml)\n" +
			"[the *code*](../../main.go) [other](https://example.com/a.md) `<b>`\n\n" +
			"## Limits\n\n| a | b |\n|---|---|\n| one | `two` |\n\n## Limits\n"),
		"monitoring/a.yaml": []byte("groups: []"),
	}
	s.addFolderPages()
	site := must(s.render(Options{Version: "1.2.3", Console: "../../"}))
	for name, parts := range map[string][]string{
		"deep/a.html": {
			"<title>A &amp; B – Holdfast 1.2.3</title>",
			`<a href="../../../">Console</a>`,
			`id="the---name-and-15"`, `id="limits"`, `id="limits-1"`,
			`<a href="../index.html#contents">up</a>`,
			`<a href="../monitoring/index.html">folder</a>`,
			`<a href="../monitoring/a.yaml">rules</a>`,
			"\nthe <em>code</em> (main.go in the source)",
			`<a href="https://example.com/a.md">other</a>`,
			"<code>&lt;b&gt;</code>", "<td>one</td>",
			"<h2>Use</h2>", `<a href="../deep/a.html" aria-current="page">A &amp; B</a>`,
		},
		"monitoring/index.html": {`<a href="../monitoring/a.yaml">a.yaml</a>`},
		"monitoring/a.yaml":     {"groups: []"},
		"search-index.js":       {`"heading":"Limits","text":"a b one two ","listed":true`},
	} {
		for _, part := range parts {
			if n := bytes.Count(site[name], []byte(part)); n != 1 {
				t.Errorf("%s has %q %d times:\n%s", name, part, n, site[name])
			}
		}
	}
}
