package manual

import (
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"holdfast/docs"
	"holdfast/examples"
	"holdfast/monitoring"
)

// sources are the files that the site is made of, by their paths in the repository.
type sources map[string][]byte

// folderPage is the page that a link to a folder opens, as on GitHub.
const folderPage = "README.md"

func embeddedSources() (sources, error) {
	s := sources{}
	folders := map[string]fs.FS{"docs": docs.Files, "examples": examples.Files, "monitoring": monitoring.Files}
	for folder, files := range folders {
		err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				s[path.Join(folder, name)], err = fs.ReadFile(files, name)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	s.addFolderPages()
	return s, nil
}

// addFolderPages gives each folder without a README a page that lists the files in and below it.
func (s sources) addFolderPages() {
	lists := sources{}
	for _, file := range slices.Sorted(maps.Keys(s)) {
		for folder := path.Dir(file); folder != "."; folder = path.Dir(folder) {
			list := path.Join(folder, folderPage)
			if s[list] != nil {
				continue
			}
			if lists[list] == nil {
				lists[list] = []byte("# " + folder + "\n\n")
			}
			name := strings.TrimPrefix(file, folder+"/")
			lists[list] = fmt.Appendf(lists[list], "- [%s](%s)\n", strings.TrimSuffix(name, ".md"), name)
		}
	}
	maps.Copy(s, lists)
}

// target is where a link leads.
type target struct {
	file     string // a path in the repository; empty if the link is a complete URL
	fragment string // empty, or with its "#"
}

// resolve returns the target of a link on the page from.
func (s sources) resolve(from, link string) target {
	if u, err := url.Parse(link); err == nil && u.IsAbs() {
		return target{}
	}
	name, _, _ := strings.Cut(link, "#")
	to := target{file: from, fragment: link[len(name):]}
	if name != "" {
		to.file = path.Join(path.Dir(from), name)
	}
	if inside := path.Join(to.file, folderPage); s[inside] != nil {
		to.file = inside
	}
	return to
}

func isPage(file string) bool { return path.Ext(file) == ".md" }

// siteName returns the name that a file of the repository has in the site. The folder docs is the top of the site.
func siteName(file string) string {
	name := strings.TrimPrefix(file, "docs/")
	switch {
	case path.Base(name) == folderPage:
		return path.Join(path.Dir(name), FirstPage)
	case isPage(name):
		return strings.TrimSuffix(name, ".md") + ".html"
	}
	return name
}

// Address returns the address in the site for a link that is relative to docs, such as "limits.md#data".
func Address(link string) string {
	file, _, _ := strings.Cut(link, "#")
	return siteName(file) + link[len(file):]
}
