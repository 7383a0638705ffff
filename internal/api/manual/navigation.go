package manual

import "github.com/yuin/goldmark/v2/ast"

// contentsFile is the table of contents, from which the navigation is made.
const contentsFile = "docs/README.md"

// group is a part of the navigation.
type group struct {
	Title string
	Pages []*page
}

// navigation returns a group for each list in the table of contents. The line above the list is the group's title.
// A page belongs to the first list that links to it.
func (s sources) navigation(pages map[string]*page) (groups []group) {
	source := s[contentsFile]
	listed := map[*page]bool{}
	title := ""
	for block := range parse(source).Children() {
		if block.Kind() != ast.KindList {
			title = plainText(block, source)
			continue
		}
		g := group{Title: title}
		for _, n := range descendants(block) {
			link, ok := n.(*ast.Link)
			if !ok {
				continue
			}
			to := s.resolve(contentsFile, link.Destination.Value(source))
			if p := pages[siteName(to.file)]; p != nil && !listed[p] {
				listed[p] = true
				g.Pages = append(g.Pages, p)
			}
		}
		groups = append(groups, g)
	}
	return groups
}
