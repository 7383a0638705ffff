package client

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

	"holdfast/internal/lib/kubeobject"
	"holdfast/internal/lib/shell"
)

// The formats of --write-out.
const (
	formatSimple   = "simple"
	formatFields   = "fields"
	formatJSON     = "json"
	formatProtobuf = "protobuf"
	formatTable    = "table"
)

var formats = []string{formatFields, formatJSON, formatProtobuf, formatSimple, formatTable}

// formatSet says in which formats the replies of a command can be printed. All can be printed as simple and json, and
// in the program holdfast as table, so that HOLDFASTCTL_WRITE_OUT=table works for all commands.
type formatSet int

const (
	withFields formatSet = 1 << iota
	withProtobuf
	withEtcdctlTable // etcd's tools have tables only for members and endpoints

	basicFormats formatSet = 0
	usualFormats           = withFields | withProtobuf
)

// reply is a response with the functions that print it. They run only after a request has succeeded.
type reply struct {
	data     any
	simple   func(*printer)
	table    func(*printer) // nil prints the simple format
	fields   func(*printer) // prints what follows the header of data; nil prints only the header
	json     func(*printer) // nil encodes data
	protobuf func(*printer) // nil encodes data
}

// printer prints replies in the format of --write-out. It keeps the first error.
type printer struct {
	errWriter
	cmd       *cobra.Command
	format    string
	hex       bool
	text      bool                // JSON has keys and values as text
	valueOnly bool                // the simple format leaves keys out
	decode    *kubeobject.Options // nil without --decode

	heading  string     // of the list that is being printed
	keyWidth int        // of the column of keys of a watch; 0 before the first event
	rows     [][]string // of a table that endTable draws
}

// outputFlags are the flags that choose the output of a command.
type outputFlags struct {
	writeOut        string
	hex, text, wide bool
}

// printer returns the printer of cmd. It refuses a format that does not exist or is not among the supported ones.
func (g *outputFlags) printer(cmd *cobra.Command, supported formatSet) (*printer, error) {
	format := g.writeOut
	if err := checkFormat(format); err != nil {
		return nil, err
	}
	if g.text && format != formatJSON {
		return nil, badArguments("--text is for --write-out=json")
	}
	if g.wide && format != formatTable {
		return nil, badArguments("--wide is for --write-out=table")
	}
	decode, err := decodeOptions(g, cmd)
	if err != nil {
		return nil, err
	}
	if format == formatFields && supported&withFields == 0 || format == formatProtobuf && supported&withProtobuf == 0 ||
		format == formatTable && supported&withEtcdctlTable == 0 && !isHoldfast(cmd) {
		return nil, unsupportedFormat(format)
	}
	out := safeStdout(cmd)
	if format == formatFields || format == formatProtobuf {
		out = cmd.OutOrStdout()
	}
	return &printer{errWriter: errWriter{w: out}, cmd: cmd, format: format, hex: g.hex, text: g.text, decode: decode}, nil
}

// print prints a reply, and returns the first error of the printer.
func (p *printer) print(r reply) error {
	switch {
	case p.format == formatJSON && r.json != nil:
		r.json(p)
	case p.format == formatJSON:
		p.json(r.data)
	case p.format == formatProtobuf && r.protobuf != nil:
		r.protobuf(p)
	case p.format == formatProtobuf:
		p.protobuf(r.data.(proto.Message))
	case p.format == formatFields:
		if message, ok := r.data.(interface{ GetHeader() *pb.ResponseHeader }); ok {
			p.header(message.GetHeader())
		}
		if r.fields != nil {
			r.fields(p)
		}
	case p.format == formatTable && r.table != nil:
		r.table(p)
	default:
		r.simple(p)
	}
	return p.err
}

// sentenceReply is a reply that the simple format shows as one sentence.
func sentenceReply(data any, format string, args ...any) reply {
	return reply{data: data, simple: func(p *printer) { p.line(format, args...) }}
}

func (p *printer) fail(err error) { p.err = cmp.Or(p.err, err) }

func (p *printer) line(format string, args ...any) { p.printf(format+"\n", args...) }

// write writes what an encoder has returned.
func (p *printer) write(encoded []byte, err error) {
	if p.fail(err); p.err == nil {
		_, p.err = p.w.Write(encoded)
	}
}

// json prints one line of JSON. The names are those of the protobuf fields. Keys and values are in base64, unless
// --text is given. Unlike in the JSON API, 64-bit numbers are not quoted.
func (p *printer) json(v any) {
	line, err := json.Marshal(v)
	if p.text {
		line = base64ToText(line)
	}
	p.write(append(line, '\n'), err)
}

func (p *printer) protobuf(m proto.Message) { p.write(proto.Marshal(m)) }

// field prints a line of the format fields.
func (p *printer) field(name string, value any) { p.line("%q : %v", name, value) }

func (p *printer) quoted(name string, value any) { p.line("%q : %q", name, value) }

// id prints the field of an identifier, with --hex in hexFormat.
func (p *printer) id(name, hexFormat string, id any) {
	if p.hex {
		id = fmt.Sprintf(hexFormat, id)
	}
	p.field(name, id)
}

func (p *printer) header(h *pb.ResponseHeader) {
	p.id("ClusterID", "%x", h.GetClusterId())
	p.id("MemberID", "%x", h.GetMemberId())
	if h.GetRevision() > 0 { // other replies have no revision
		p.field("Revision", h.GetRevision())
	}
	p.field("RaftTerm", h.GetRaftTerm())
}

// encoded returns a key or a value as --hex asks for it, with every byte as \xNN.
func (p *printer) encoded(b []byte) []byte {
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

// cell returns a key or a value for a table.
func (p *printer) cell(b []byte) string {
	if p.hex {
		return string(p.encoded(b))
	}
	return shell.Text(b)
}

// addRow adds a row to the next table. Rows are collected, because the columns fit their widest cells.
func (p *printer) addRow(cells ...any) { p.rows = append(p.rows, row(cells...)) }

// endTable draws the rows that were added. It does nothing in other formats.
func (p *printer) endTable(header ...string) {
	if p.format == formatTable {
		p.fail(TextTable(p.cmd, header, p.rows))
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
func (p *printer) commaLines(_ []string, rows [][]string) {
	for _, cells := range rows {
		p.line("%s", strings.Join(cells, ", "))
	}
}

// preferTable chooses the table, which has headings, for a terminal if no format is given. A variable still overrides it.
func (g *outputFlags) preferTable(cmd *cobra.Command) {
	if !cmd.Flags().Changed("write-out") && screenOf(cmd, cmd.OutOrStdout()).terminal {
		g.writeOut = formatTable
	}
}

func checkFormat(name string) error {
	if !slices.Contains(formats, name) {
		return &exitError{code: exitBadFeature, err: errors.New("unsupported output format"), hint: "The formats are " + strings.Join(formats, ", ") + "."}
	}
	return nil
}

func unsupportedFormat(name string) error {
	return withExitCode(exitBadFeature, fmt.Errorf("%s not supported as output format", name))
}

// column prints names as lines, or as a table with a title.
func (p *printer) column(title string, names []string) {
	for _, name := range names {
		if p.format == formatTable {
			p.addRow(name)
		} else {
			p.line("%s", name)
		}
	}
	p.endTable(title)
}
