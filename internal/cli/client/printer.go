package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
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

// kvPrinter prints replies about keys.
type kvPrinter interface {
	Get(*clientv3.GetResponse) error
	Put(*clientv3.PutResponse) error
	Del(*clientv3.DeleteResponse) error
	Txn(*clientv3.TxnResponse) error
}

// endpointPrinter prints the replies of single endpoints, in the order of the requests.
type endpointPrinter interface {
	EndpointHealth([]endpointHealth) error
	EndpointStatus([]endpointStatus) error
	EndpointHashKV([]endpointHash) error
}

// printerOf returns the printer of the chosen format for a group of replies P. It refuses a format
// that does not exist or does not support these replies.
func printerOf[P any](g *globals, cmd *cobra.Command) (P, error) {
	var none P
	out := cmd.OutOrStdout()
	if err := checkFormat(g.writeOut); err != nil {
		return none, err
	}
	if g.text && g.writeOut != formatJSON {
		return none, badArguments("--text is for --write-out=json")
	}
	if g.wide && g.writeOut != formatTable {
		return none, badArguments("--wide is for --write-out=table")
	}
	decode, err := decodeOptions(g, cmd)
	if err != nil {
		return none, err
	}
	var printer any
	switch g.writeOut {
	case formatSimple:
		simple := simplePrinterOf(g, cmd)
		simple.decode, printer = decode, simple
	case formatFields:
		printer = &fieldsPrinter{out: out, hex: g.hex}
	case formatJSON:
		printer = &jsonPrinter{out: safeStdout(cmd), hex: g.hex, text: g.text}
	case formatProtobuf:
		printer = &protobufPrinter{out: out}
	case formatTable:
		table := &tablePrinter{out: out, screen: screenOf(cmd, out), wide: g.wide}
		if printer = table; cmd.Root().Name() == "holdfast" {
			printer = &dataTablePrinter{simplePrinter: simplePrinterOf(g, cmd), table: table}
		}
	}
	p, ok := printer.(P)
	if !ok {
		return none, unsupportedFormat(g.writeOut)
	}
	return p, nil
}

// preferTable chooses the table, which has headings, for a terminal if no format is given. A variable still overrides it.
func (g *globals) preferTable(cmd *cobra.Command) {
	if !cmd.Flags().Changed("write-out") && screenOf(cmd, cmd.OutOrStdout()).terminal {
		g.writeOut = formatTable
	}
}

func simplePrinterOf(g *globals, cmd *cobra.Command) *simplePrinter {
	return &simplePrinter{out: safeStdout(cmd), cmd: cmd, hex: g.hex}
}

const formatsHint = "The formats are "

func checkFormat(name string) error {
	if !slices.Contains(formats, name) {
		return &exitError{code: exitBadFeature, err: errors.New("unsupported output format"), hint: formatsHint + strings.Join(formats, ", ") + "."}
	}
	return nil
}

func unsupportedFormat(name string) error {
	return withExitCode(exitBadFeature, fmt.Errorf("%s not supported as output format", name))
}
