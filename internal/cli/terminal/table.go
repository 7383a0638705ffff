package terminal

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/pkg/twwidth"
	"github.com/olekukonko/tablewriter/tw"
	"github.com/spf13/cobra"

	"holdfast/internal/lib/shell"
)

// Table draws tables on the standard output of a command.
type Table struct {
	out    io.Writer
	screen Screen
	wide   bool // do not fit the table to the width of the terminal
}

// TableOf returns the Table of a command.
func TableOf(cmd *cobra.Command) Table {
	out, wide := cmd.OutOrStdout(), cmd.Flag("wide")
	return Table{out: out, screen: ScreenOf(cmd, out), wide: wide != nil && wide.Value.String() == "true"}
}

// PrintTable prints a table on the standard output of cmd, as etcdctl does. On a terminal it fits the width.
func PrintTable(cmd *cobra.Command, header []string, rows [][]string) error {
	return TableOf(cmd).draw(tw.AlignRight, header, rows)
}

// PrintTextTable prints a left-aligned table on the standard output of cmd, for
// cells that have text instead of numbers.
func PrintTextTable(cmd *cobra.Command, header []string, rows [][]string) error {
	return TableOf(cmd).draw(tw.AlignLeft, header, rows)
}

// Fitted reports whether the table has to fit a terminal.
func (t Table) Fitted() bool { return t.screen.Terminal && !t.wide }

// draw prints a table. On a terminal, the table fits its width, control characters are escaped, and
// the frame is ASCII if the locale has no Unicode.
func (t Table) draw(align tw.Align, header []string, rows [][]string) error {
	options := []tablewriter.Option{tablewriter.WithConfig(tablewriter.NewConfigBuilder().WithRowAlignment(align).Build())}
	if t.screen.Terminal {
		header, rows = t.screen.fitTable(header, rows, t.wide)
		if t.screen.ascii {
			options = append(options, tablewriter.WithSymbols(tw.NewSymbols(tw.StyleASCII)))
		}
	}
	w := tablewriter.NewTable(t.out, options...)
	w.Header(header)
	if err := w.Bulk(rows); err != nil {
		return err
	}
	return w.Render()
}

// Truncate truncates a line outside of a table to the width of the terminal.
func (t Table) Truncate(line string) string {
	if t.screen.Width == 0 || t.wide || twwidth.Width(line) <= t.screen.Width {
		return line
	}
	return twwidth.Truncate(line, t.screen.Width-3) + "..."
}

const (
	columnFrame    = 3  // terminal columns that a table column needs in addition to its text
	minColumnWidth = 8  // minimal width of a column
	idWidth        = 16 // an id stays on one line, so that it can be copied
	maxCellLines   = 12 // a cell with more lines is truncated
)

// fitTable escapes control characters in the cells and, unless wide is set, wraps them to the width of the screen.
func (s Screen) fitTable(header []string, rows [][]string, wide bool) ([]string, [][]string) {
	all := [][]string{slices.Clone(header)}
	for _, row := range rows {
		row = slices.Clone(row)
		for i, cell := range row {
			if cell != s.Paint(Green, "true") && cell != s.Paint(Red, "false") { // the table of health has coloured these
				row[i] = shell.Text(cell)
			}
		}
		all = append(all, row)
	}
	if s.Width > 0 && !wide {
		wrapCells(all, s.Width)
	}
	return all[0], all[1:]
}

// wrapCells breaks the cells below the titles in the first row into lines, so that the table is not wider
// than width, if possible.
func wrapCells(rows [][]string, width int) {
	natural, least := make([]int, len(rows[0])), make([]int, len(rows[0]))
	for i, title := range rows[0] {
		if least[i] = max(minColumnWidth, twwidth.Width(title)); title == "ID" {
			least[i] = idWidth
		}
	}
	for _, row := range rows {
		for i, cell := range row {
			natural[i] = max(natural[i], twwidth.Width(cell))
		}
	}
	limits := shrinkColumns(natural, least, width-columnFrame*len(natural)-1)
	for _, row := range rows {
		for i := range row {
			if twwidth.Width(row[i]) > limits[i] {
				row[i] = wrapText(row[i], limits[i])
			}
		}
	}
}

// shrinkColumns returns the width of each column. Starting from their natural
// widths, it narrows the widest until their sum fits into room, but none below
// its entry in least.
func shrinkColumns(natural, least []int, room int) []int {
	limits := slices.Clone(natural)
	for {
		sum, widest := 0, -1
		for i, w := range limits {
			sum += w
			if w > least[i] && (widest < 0 || w > limits[widest]) {
				widest = i
			}
		}
		if sum <= room || widest < 0 {
			return limits
		}
		limits[widest]--
	}
}

// wrapText breaks a text into lines of at most width columns. It prefers breaks after a comma or a blank.
func wrapText(text string, width int) string {
	var lines []string
	for twwidth.Width(text) > width {
		end, lastBreak, columns := 0, 0, 0
		for i, r := range text {
			if columns += twwidth.Width(string(r)); columns > width {
				break
			}
			end = i + len(string(r))
			if strings.ContainsRune(", ", r) {
				lastBreak = end
			}
		}
		end = cmp.Or(lastBreak, end)
		if end == 0 || len(lines) == maxCellLines-1 {
			break
		}
		lines = append(lines, strings.TrimRight(text[:end], " "))
		text = strings.TrimPrefix(text[end:], " ")
	}
	if twwidth.Width(text) > width {
		text = "... (--wide shows all)"
	}
	return strings.Join(append(lines, text), "\n")
}
