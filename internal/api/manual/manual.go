// Package manual renders the Markdown in the binary as a site with navigation and search. The console serves that
// site, and "holdfast man --html" writes it to a directory.
//
// Invariants:
//
//	D1  The site consists of fixed files. The browser does the search, so a reader causes no further work.
//	D2  All links within the site are relative, and it loads nothing from elsewhere. So it works under any
//	    path, and from a disk.
//	D3  A heading has the anchor that GitHub gives it, so one link serves both forms of the manual.
//	D4  The same sources and options give the same files.
//
// Use:
//
//	files, err := manual.Render(manual.Options{Version: version})
package manual

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"strings"
)

// frame has the template of all pages, and the files that it names.
//
//go:embed files
var frame embed.FS

// FirstPage is the name of the page with the table of contents.
const FirstPage = "index.html"

const searchPage = "search.html"

// Options say what the header of each page shows.
type Options struct {
	Version string
	// Console is the console's address, relative to the first page. It is empty for a site without a console.
	Console string
}

// Render returns the files of the site by their names, such as "operations/backup.html".
func Render(o Options) (map[string][]byte, error) {
	from, err := embeddedSources()
	if err != nil {
		return nil, fmt.Errorf("read the manual: %w", err)
	}
	return from.render(o)
}

func (s sources) render(o Options) (map[string][]byte, error) {
	site := map[string][]byte{}
	pages := map[string]*page{searchPage: {Name: searchPage, Title: "Search"}}
	for file, content := range s {
		if !isPage(file) {
			site[siteName(file)] = content
			continue
		}
		p, err := s.renderPage(file)
		if err != nil {
			return nil, fmt.Errorf("render %s: %w", file, err)
		}
		pages[p.Name] = p
	}

	layout, err := template.ParseFS(frame, "files/page.html")
	if err != nil {
		return nil, fmt.Errorf("read the frame of the manual: %w", err)
	}
	groups := s.navigation(pages)
	for name, p := range pages {
		var html bytes.Buffer
		if err := layout.Execute(&html, view{o, p, groups, pathToRoot(name)}); err != nil {
			return nil, fmt.Errorf("render %s: %w", name, err)
		}
		site[name] = html.Bytes()
	}
	if site["search-index.js"], err = searchIndex(pages, groups); err != nil {
		return nil, fmt.Errorf("write the search index: %w", err)
	}
	for _, name := range []string{"copy.js", "icon.svg", "manual.css", "search.js"} {
		if site[name], err = frame.ReadFile("files/" + name); err != nil {
			return nil, fmt.Errorf("read the frame of the manual: %w", err)
		}
	}
	return site, nil
}

// view is the data of the template page.html.
type view struct {
	Options
	Page   *page
	Groups []group
	Root   string // leads from the page to the site's top folder
}

// pathToRoot returns the relative path from a file of the site to its top folder.
func pathToRoot(name string) string { return strings.Repeat("../", strings.Count(name, "/")) }
