package lint

import (
	"fmt"
	"path"
	"regexp"
	"slices"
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

// The size of the manual for users and operators, and of any other page.
const (
	maxManualWords = 30000
	maxManualPages = 24
	maxPageWords   = 1500
)

// isReference reports whether a page is generated or a list, and so may have any length.
func isReference(page string) bool {
	return strings.HasPrefix(page, "docs/dev/formats/") ||
		slices.Contains([]string{"CHANGELOG.md", "docs/commands.md", "docs/configuration.md", "docs/dev/findings.md"}, page)
}

var shortPages = Rule{
	Name:   "short-pages",
	Reason: "An operator reads the whole manual in two hours, and every other page has one topic.",
	Check: func(t Tree) (found []Finding) {
		var manualWords, manualPages int
		for _, f := range t.files {
			if !strings.HasSuffix(f.Path, ".md") || isReference(f.Path) {
				continue
			}
			words := len(strings.Fields(f.Content))
			if f.Path == "README.md" || strings.HasPrefix(f.Path, "docs/") && !strings.HasPrefix(f.Path, "docs/dev/") {
				manualWords += words
				manualPages++
			} else if words > maxPageWords {
				found = append(found, Finding{f.Path, 0, fmt.Sprintf("the page has %d words; at most %d are allowed", words, maxPageWords)})
			}
		}
		if manualWords > maxManualWords || manualPages > maxManualPages {
			found = append(found, Finding{"docs/README.md", 0, fmt.Sprintf("the manual has %d words in %d pages; at most %d in %d are allowed",
				manualWords, manualPages, maxManualWords, maxManualPages)})
		}
		return found
	},
}
