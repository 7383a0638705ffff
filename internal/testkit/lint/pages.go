package lint

import (
	"path"
	"regexp"
	"strings"
)

var (
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	inlineCode   = regexp.MustCompile("`[^`]*`")
)

// text calls do for every line of a Markdown file outside code blocks.
func (f File) text(do func(n int, line string)) {
	inBlock := false
	f.eachLine(func(n int, line string) {
		fence := strings.HasPrefix(strings.TrimSpace(line), "```")
		if fence {
			inBlock = !inBlock
		}
		if !fence && !inBlock && !strings.HasPrefix(line, "    ") {
			do(n, line)
		}
	})
}

// anchors returns the anchors of the headings in a Markdown file, as GitHub derives them.
func (f File) anchors() map[string]bool {
	found := map[string]bool{}
	f.text(func(_ int, line string) {
		title := strings.TrimLeft(line, "#")
		if title == line || !strings.HasPrefix(title, " ") {
			return
		}
		found[strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r > 127:
				return r
			}
			return -1
		}, strings.ToLower(strings.TrimSpace(title)))] = true
	})
	return found
}

var noDeadLinks = Rule{
	Name:   "no-dead-links",
	Reason: "A link is a promise that the other page and its heading exist.",
	Check: func(t Tree) (found []Finding) {
		exists := map[string]bool{".": true}
		anchors := map[string]map[string]bool{}
		for _, f := range t.files {
			for name := f.Path; name != "."; name = path.Dir(name) {
				exists[name] = true
			}
			if strings.HasSuffix(f.Path, ".md") {
				anchors[f.Path] = f.anchors()
			}
		}
		for _, f := range t.files {
			if !strings.HasSuffix(f.Path, ".md") {
				continue
			}
			f.text(func(n int, line string) {
				for _, link := range markdownLink.FindAllStringSubmatch(inlineCode.ReplaceAllString(line, ""), -1) {
					page, anchor, _ := strings.Cut(link[1], "#")
					if strings.Contains(link[1], "://") || strings.HasPrefix(link[1], "mailto:") {
						continue
					}
					target := f.Path
					if page != "" {
						target = path.Join(path.Dir(f.Path), page)
					}
					switch headings := anchors[target]; {
					case !exists[target]:
						found = append(found, Finding{f.Path, n, "there is no " + link[1]})
					case anchor != "" && headings != nil && !headings[anchor]:
						found = append(found, Finding{f.Path, n, "no heading leads to " + link[1]})
					}
				}
			})
		}
		return found
	},
}
