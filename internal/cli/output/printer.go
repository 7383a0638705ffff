// Package output prints responses in the five formats of --write-out, byte for byte as etcdctl does. A Reply has a
// response and the functions that print it. A Printer chooses among them.
package output

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/kubeobject"
	"holdfast/internal/lib/shell"
)

// The formats of --write-out.
const (
	Simple   = "simple"
	Fields   = "fields"
	JSON     = "json"
	Protobuf = "protobuf"
	Table    = "table"
)

// Formats lists all formats.
var Formats = []string{Fields, JSON, Protobuf, Simple, Table}

// FormatSet says in which formats the replies of a command can be printed. All can be printed as simple and json, and
// in the program holdfast as table, so that HOLDFASTCTL_WRITE_OUT=table works for all commands.
type FormatSet int

// The formats that only some replies have, and their usual sets.
const (
	WithFields FormatSet = 1 << iota
	WithProtobuf
	WithEtcdctlTable // etcd's tools have tables only for members and endpoints

	BasicFormats FormatSet = 0
	UsualFormats           = WithFields | WithProtobuf
)

// Reply is a response with the functions that print it. They run only after a request has succeeded.
type Reply struct {
	Data     any
	Simple   func(*Printer)
	table    func(*Printer) // nil prints the simple format
	fields   func(*Printer) // prints what follows the header of data; nil prints only the header
	json     func(*Printer) // nil encodes data
	protobuf func(*Printer) // nil encodes data
}

// Printer prints replies in the format of --write-out. It keeps the first error.
type Printer struct {
	terminal.Writer
	cmd       *cobra.Command
	Format    string
	hex       bool
	text      bool                // JSON has keys and values as text
	ValueOnly bool                // the simple format leaves keys out
	decode    *kubeobject.Options // nil without --decode

	heading  string     // of the list that is being printed
	keyWidth int        // of the column of keys of a watch; 0 before the first event
	rows     [][]string // of a table that EndTable draws
}

// Flags are the flags that choose the output of a command.
type Flags struct {
	WriteOut        string
	Hex, Text, Wide bool
}

// Printer returns the printer of cmd. It refuses a format that does not exist or is not among the supported ones.
func (g *Flags) Printer(cmd *cobra.Command, supported FormatSet) (*Printer, error) {
	format := g.WriteOut
	if err := CheckFormat(format); err != nil {
		return nil, err
	}
	if g.Text && format != JSON {
		return nil, cmdline.BadArguments("--text is for --write-out=json")
	}
	if g.Wide && format != Table {
		return nil, cmdline.BadArguments("--wide is for --write-out=table")
	}
	decode, err := decodeOptions(g, cmd)
	if err != nil {
		return nil, err
	}
	if format == Fields && supported&WithFields == 0 || format == Protobuf && supported&WithProtobuf == 0 ||
		format == Table && supported&WithEtcdctlTable == 0 && !terminal.IsHoldfast(cmd) {
		return nil, UnsupportedFormat(format)
	}
	out := terminal.SafeStdout(cmd)
	if format == Fields || format == Protobuf {
		out = cmd.OutOrStdout()
	}
	return &Printer{Writer: terminal.Writer{Out: out}, cmd: cmd, Format: format, hex: g.Hex, text: g.Text, decode: decode}, nil
}

// Print prints a reply, and returns the first error of the printer.
func (p *Printer) Print(r Reply) error {
	switch {
	case p.Format == JSON && r.json != nil:
		r.json(p)
	case p.Format == JSON:
		p.JSON(r.Data)
	case p.Format == Protobuf && r.protobuf != nil:
		r.protobuf(p)
	case p.Format == Protobuf:
		p.protobuf(r.Data.(proto.Message))
	case p.Format == Fields:
		if message, ok := r.Data.(interface{ GetHeader() *pb.ResponseHeader }); ok {
			p.header(message.GetHeader())
		}
		if r.fields != nil {
			r.fields(p)
		}
	case p.Format == Table && r.table != nil:
		r.table(p)
	default:
		r.Simple(p)
	}
	return p.Err
}

// SentenceReply is a reply that the simple format shows as one sentence.
func SentenceReply(data any, format string, args ...any) Reply {
	return Reply{Data: data, Simple: func(p *Printer) { p.Line(format, args...) }}
}

func (p *Printer) fail(err error) { p.Err = cmp.Or(p.Err, err) }

// Line prints a line.
func (p *Printer) Line(format string, args ...any) { p.Printf(format+"\n", args...) }

// write writes what an encoder has returned.
func (p *Printer) write(encoded []byte, err error) {
	if p.fail(err); p.Err == nil {
		_, p.Err = p.Out.Write(encoded)
	}
}

// JSON prints one line of JSON. The names are those of the protobuf fields. Keys and values are in base64, unless
// --text is given. Unlike in the JSON API, 64-bit numbers are not quoted.
func (p *Printer) JSON(v any) {
	line, err := json.Marshal(v)
	if p.text {
		line = base64ToText(line)
	}
	p.write(append(line, '\n'), err)
}

func (p *Printer) protobuf(m proto.Message) { p.write(proto.Marshal(m)) }

// field prints a line of the format fields.
func (p *Printer) field(name string, value any) { p.Line("%q : %v", name, value) }

func (p *Printer) quoted(name string, value any) { p.Line("%q : %q", name, value) }

// id prints the field of an identifier, with --hex in hexFormat.
func (p *Printer) id(name, hexFormat string, id any) {
	if p.hex {
		id = fmt.Sprintf(hexFormat, id)
	}
	p.field(name, id)
}

func (p *Printer) header(h *pb.ResponseHeader) {
	p.id("ClusterID", "%x", h.GetClusterId())
	p.id("MemberID", "%x", h.GetMemberId())
	if h.GetRevision() > 0 { // other replies have no revision
		p.field("Revision", h.GetRevision())
	}
	p.field("RaftTerm", h.GetRaftTerm())
}

// Encoded returns a key or a value as --hex asks for it, with every byte as \xNN.
func (p *Printer) Encoded(b []byte) []byte {
	if !p.hex {
		return b
	}
	const digits = "0123456789abcdef"
	text := make([]byte, 0, 4*len(b))
	for _, c := range b {
		text = append(text, '\\', 'x', digits[c>>4], digits[c&15])
	}
	return text
}

// Cell returns a key or a value for a table.
func (p *Printer) Cell(b []byte) string {
	if p.hex {
		return string(p.Encoded(b))
	}
	return shell.Text(b)
}

// AddRow adds a row to the next table. Rows are collected, because the columns fit their widest cells.
func (p *Printer) AddRow(cells ...any) { p.rows = append(p.rows, row(cells...)) }

// EndTable draws the rows that were added. It does nothing in other formats.
func (p *Printer) EndTable(header ...string) {
	if p.Format == Table {
		p.fail(terminal.PrintTextTable(p.cmd, header, p.rows))
		p.rows = nil
	}
}

// row returns the texts of cells.
func row(cells ...any) (texts []string) {
	for _, cell := range cells {
		texts = append(texts, fmt.Sprint(cell))
	}
	return texts
}

// commaLines prints the rows of a table as lines with commas, without the header.
func (p *Printer) commaLines(_ []string, rows [][]string) {
	for _, cells := range rows {
		p.Line("%s", strings.Join(cells, ", "))
	}
}

// PreferTable chooses the table, which has headings, for a terminal if no format is given. A variable still overrides it.
func (g *Flags) PreferTable(cmd *cobra.Command) {
	if !cmd.Flags().Changed("write-out") && terminal.ScreenOf(cmd, cmd.OutOrStdout()).Terminal {
		g.WriteOut = Table
	}
}

// CheckFormat refuses a format that does not exist.
func CheckFormat(name string) error {
	if !slices.Contains(Formats, name) {
		return &cmdline.Error{Code: cmdline.ExitBadFeature, Err: errors.New("unsupported output format"), Hint: "The formats are " + strings.Join(Formats, ", ") + "."}
	}
	return nil
}

// UnsupportedFormat returns the error for a format in which a command cannot print.
func UnsupportedFormat(name string) error {
	return cmdline.WithExitCode(cmdline.ExitBadFeature, fmt.Errorf("%s not supported as output format", name))
}

// column prints names as lines, or as a table with a title.
func (p *Printer) column(title string, names []string) {
	for _, name := range names {
		if p.Format == Table {
			p.AddRow(name)
		} else {
			p.Line("%s", name)
		}
	}
	p.EndTable(title)
}
