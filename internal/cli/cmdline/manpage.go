package cmdline

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ManPage returns the manual page of a program or of one of its commands, in troff format. It has
// the same content as the help. It has no date, so that the same build always gives the same page.
// client has the flags of all client commands.
func ManPage(c *cobra.Command, version string, client *pflag.FlagSet) []byte {
	p := &troffWriter{}
	p.line(".TH %s 1 \"\" %s %s", troffQuote(strings.ToUpper(ManName(c))), troffQuote("Holdfast "+version), troffQuote("Holdfast"))
	p.section("NAME")
	p.text(ManName(c) + " - " + strings.TrimSuffix(c.Short, "."))
	p.section("SYNOPSIS")
	p.synopses(c)
	p.section("DESCRIPTION")
	p.description(c)
	if c.HasParent() {
		p.options("OPTIONS", c)
		for _, sub := range descendants(c) {
			p.line(".SS %s", troffQuote(strings.TrimPrefix(sub.CommandPath(), c.Root().Name()+" ")))
			p.description(sub)
			p.options("", sub)
		}
		if NeedsCluster(c) {
			p.section("OPTIONS OF ALL CLIENT COMMANDS")
			p.text(fmt.Sprintf("%s(1) lists them.", c.Root().Name()))
		}
	} else {
		p.section("COMMANDS")
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				p.line(".TP\n\\fB%s\\fR(1)", troffEscape(ManName(sub)))
				p.text(sub.Short)
			}
		}
		p.section("OPTIONS OF ALL CLIENT COMMANDS")
		p.text("Each can also come from the environment, as HOLDFASTCTL_NAME or ETCDCTL_NAME: in upper case, with underscores for dashes.")
		p.flags(client)
	}
	p.section("SEE ALSO")
	p.text("The packages have the manual in /usr/share/doc/holdfast/manual. A member's console serves it at " +
		`/console/manual/, and "holdfast man --html --dir=DIR" writes it.`)
	return p.Bytes()
}

// ManName returns the name of a page: the name of the program, or PROGRAM-COMMAND.
func ManName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// descendants returns all commands below c, each followed by its subcommands.
func descendants(c *cobra.Command) (all []*cobra.Command) {
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			all = append(append(all, sub), descendants(sub)...)
		}
	}
	return all
}

// troffWriter builds a manual page.
type troffWriter struct{ bytes.Buffer }

func (p *troffWriter) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (p *troffWriter) section(title string) { p.line(".SH %s", troffQuote(title)) }

// text writes a paragraph that troff fills.
func (p *troffWriter) text(s string) { p.line("%s", troffEscape(s)) }

// synopses writes how to call c and its subcommands.
func (p *troffWriter) synopses(c *cobra.Command) {
	calls := []*cobra.Command{c}
	if c.HasParent() {
		calls = append(calls, descendants(c)...)
	}
	p.line(".nf")
	for _, call := range calls {
		switch {
		case !call.HasParent():
			p.text(call.Name() + " COMMAND [flags]")
		case call.Runnable() && call.Annotations[groupAnnotation] == "":
			p.text(call.UseLine())
		}
	}
	p.line(".fi")
}

// description writes the description in the help of c. A paragraph with indented lines is an
// example or a list, and keeps its line breaks.
func (p *troffWriter) description(c *cobra.Command) {
	about := cmp.Or(c.Long, strings.TrimSuffix(c.Short, ".")+".")
	for i, paragraph := range strings.Split(strings.TrimSpace(about), "\n\n") {
		if i > 0 {
			p.line(".PP")
		}
		if strings.HasPrefix(paragraph, " ") || strings.Contains(paragraph, "\n ") {
			p.verbatim(paragraph)
		} else {
			p.text(paragraph)
		}
	}
	if c.Example != "" {
		p.line(".PP\nExamples:\n.PP")
		p.verbatim(c.Example)
	}
}

// verbatim writes lines that troff does not fill.
func (p *troffWriter) verbatim(lines string) { p.line(".nf\n%s\n.fi", troffEscape(lines)) }

// options writes the flags of c, without those of all client commands. title may be empty.
func (p *troffWriter) options(title string, c *cobra.Command) {
	own := pflag.NewFlagSet("own", pflag.ContinueOnError)
	own.SortFlags = c.Flags().SortFlags
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[ClientAnnotation] == nil && f.Name != "help" {
			own.AddFlag(f)
		}
	})
	if !own.HasAvailableFlags() {
		return
	}
	if title != "" {
		p.section(title)
	}
	p.flags(own)
}

// flags writes a list of flags with their descriptions and defaults.
func (p *troffWriter) flags(set *pflag.FlagSet) {
	set.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := "\\fB" + troffEscape("--"+f.Name) + "\\fR"
		if f.Shorthand != "" {
			name = "\\fB" + troffEscape("-"+f.Shorthand) + "\\fR, " + name
		}
		if value != "" {
			name += "=\\fI" + troffEscape(value) + "\\fR"
		}
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			usage += " (default: " + strings.Trim(f.DefValue, "[]") + ")"
		}
		p.line(".TP\n%s\n%s", name, troffEscape(usage))
	})
}

// troffEscape escapes s, so that troff prints it unchanged.
func troffEscape(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n.", "\n\\&.", "\n'", "\n\\&'").Replace(s)
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	return s
}

// troffQuote makes s a single argument of a troff request.
func troffQuote(s string) string { return `"` + strings.ReplaceAll(troffEscape(s), `"`, `""`) + `"` }
