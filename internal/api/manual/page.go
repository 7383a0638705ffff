package manual

import (
	"errors"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"unicode"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/renderer/html"
	"github.com/yuin/goldmark/v2/text"
)

// page is one rendered file of Markdown, without the frame.
type page struct {
	Name     string // in the site
	Title    string
	Body     template.HTML
	Sections []section
}

// section is a heading, and the text up to the next one.
type section struct {
	Level           int
	Heading, Anchor string
	text            string
}

func parse(source []byte) ast.Node {
	return parser.New(parser.WithExtensions(extension.NewTableParser())).Parse(source)
}

func (s sources) renderPage(file string) (*page, error) {
	source := s[file]
	document := parse(source)
	p := &page{Name: siteName(file), Sections: divide(document, source)}
	if len(p.Sections) == 0 {
		return nil, errors.New("the page has no heading")
	}
	p.Title = p.Sections[0].Heading
	s.rewriteLinks(file, document)

	var body strings.Builder
	renderer := html.New(html.WithExtensions(extension.NewTableHTMLRenderer()))
	if err := renderer.Render(&body, source, document); err != nil {
		return nil, err
	}
	p.Body = template.HTML(body.String()) // the renderer escapes all text, and omits raw HTML
	return p, nil
}

// divide returns the sections of a document. It gives each heading its anchor, and makes it a link to that anchor.
func divide(document ast.Node, source []byte) (sections []section) {
	uses := map[string]int{}
	for block := range document.Children() {
		words := plainText(block, source)
		heading, ok := block.(*ast.Heading)
		if !ok {
			if len(sections) > 0 {
				sections[len(sections)-1].text += words + " "
			}
			continue
		}
		anchor := anchorOf(words)
		if uses[anchor]++; uses[anchor] > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, uses[anchor]-1)
		}
		sections = append(sections, section{Level: heading.Level, Heading: words, Anchor: anchor})

		heading.SetAttribute("id", text.NewMultiLineValue(anchor, text.IdentityDecoder))
		link := ast.NewLink(literal("#" + anchor))
		for _, child := range slices.Collect(heading.Children()) {
			link.AppendChild(child)
		}
		heading.AppendChild(link)
	}
	return sections
}

// anchorOf returns the anchor of a heading (D3).
func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// rewriteLinks makes the links and pictures of a page lead to the files of the site.
func (s sources) rewriteLinks(file string, document ast.Node) {
	for _, n := range descendants(document) {
		var destination *text.SingleLineValue
		switch n := n.(type) {
		case *ast.Link:
			destination = &n.Destination
		case *ast.Image:
			destination = &n.Destination
		default:
			continue
		}
		switch to := s.resolve(file, destination.Value(s[file])); {
		case to.file == "": // another site
		case to.file == file:
			*destination = literal(to.fragment)
		case s[to.file] != nil:
			*destination = literal(pathToRoot(siteName(file)) + siteName(to.file) + to.fragment)
		default:
			replaceWithPath(n, to.file, s[file])
		}
	}
}

// replaceWithPath replaces a link to a file that only the repository has with the link's text and that file's path.
func replaceWithPath(link ast.Node, file string, source []byte) {
	remark := " (" + file + " in the source)"
	if plainText(link, source) == file {
		remark = " (in the source)"
	}
	parent := link.Parent()
	for _, child := range slices.Collect(link.Children()) {
		parent.InsertBefore(link, child)
	}
	parent.ReplaceChild(link, ast.NewText(literal(remark)))
}

func literal(s string) text.SingleLineValue { return text.NewSingleLineValue(s, text.IdentityDecoder) }

// descendants returns a node and all below it, in the order of the text. The caller may then change the tree.
func descendants(n ast.Node) []ast.Node {
	all := []ast.Node{n}
	for child := range n.Children() {
		all = append(all, descendants(child)...)
	}
	return all
}

// plainText returns the words of a node, with single spaces between them.
func plainText(node ast.Node, source []byte) string {
	var b strings.Builder
	for _, n := range descendants(node) {
		switch n := n.(type) {
		case *ast.Text:
			b.WriteString(n.Value.Value(source))
			if n.SoftLineBreak() || n.HardLineBreak() {
				b.WriteByte(' ')
			}
		case *ast.CodeSpan:
			b.WriteString(n.Value.Value(source))
		case *ast.AutoLink:
			b.WriteString(n.Label.Value(source))
		case *ast.CodeBlock:
			b.WriteString(" " + n.Value.Str(source))
		case ast.BlockNode:
			b.WriteByte(' ')
		}
	}
	return strings.Join(strings.Fields(b.String()), " ")
}
