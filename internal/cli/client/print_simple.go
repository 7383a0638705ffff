package client

import (
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/lib/kubeobject"
)

// simplePrinter prints only what people and shell scripts need: keys and values, unchanged, each in its own line.
type simplePrinter struct {
	out       io.Writer
	cmd       *cobra.Command // unhealthy endpoints are printed on its standard error
	hex       bool
	valueOnly bool
	heading   string              // of the list that is being printed
	decode    *kubeobject.Options // nil without --decode
}

func (p *simplePrinter) Get(r *clientv3.GetResponse) error {
	s := &errWriter{w: p.out}
	p.kvs(s, (*pb.RangeResponse)(r).GetKvs())
	return s.err
}

func (p *simplePrinter) Put(r *clientv3.PutResponse) error {
	s := &errWriter{w: p.out}
	s.printf("OK\n")
	if prev := (*pb.PutResponse)(r).GetPrevKv(); prev != nil {
		p.kvs(s, []*mvccpb.KeyValue{prev})
	}
	return s.err
}

func (p *simplePrinter) Del(r *clientv3.DeleteResponse) error {
	s := &errWriter{w: p.out}
	resp := (*pb.DeleteRangeResponse)(r)
	s.printf("%d\n", resp.GetDeleted())
	p.kvs(s, resp.GetPrevKvs())
	return s.err
}

func (p *simplePrinter) Txn(r *clientv3.TxnResponse) error {
	s := &errWriter{w: p.out}
	resp := (*pb.TxnResponse)(r)
	if resp.GetSucceeded() {
		s.printf("SUCCESS\n")
	} else {
		s.printf("FAILURE\n")
	}
	for _, op := range resp.GetResponses() {
		s.printf("\n")
		if s.err == nil {
			s.err = printOp(p, op)
		}
	}
	return s.err
}

// printOp prints a reply inside a transaction in the same way as a separate reply.
func printOp(p kvPrinter, op *pb.ResponseOp) error {
	switch r := op.GetResponse().(type) {
	case *pb.ResponseOp_ResponseRange:
		return p.Get((*clientv3.GetResponse)(r.ResponseRange))
	case *pb.ResponseOp_ResponsePut:
		return p.Put((*clientv3.PutResponse)(r.ResponsePut))
	case *pb.ResponseOp_ResponseDeleteRange:
		return p.Del((*clientv3.DeleteResponse)(r.ResponseDeleteRange))
	case *pb.ResponseOp_ResponseTxn:
		return p.Txn((*clientv3.TxnResponse)(r.ResponseTxn))
	}
	return nil // an empty operation has no reply
}

func (p *simplePrinter) kvs(s *errWriter, kvs []*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if !p.valueOnly {
			s.printf("%s\n", p.encoded(kv.GetKey()))
		}
		s.printf("%s\n", multiline(p.value(kv.GetKey(), kv.GetValue())))
	}
}

// encoded returns a key or a value as --hex asks for it.
func (p *simplePrinter) encoded(b []byte) []byte {
	if p.hex {
		return []byte(hexText(b))
	}
	return b
}

// hexText returns every byte as \xNN.
func hexText(b []byte) string {
	const digits = "0123456789abcdef"
	text := make([]byte, 0, 4*len(b))
	for _, c := range b {
		text = append(text, '\\', 'x', digits[c>>4], digits[c&15])
	}
	return string(text)
}

func (p *simplePrinter) EndpointHealth(all []endpointHealth) error {
	stdout, stderr := p.cmd.OutOrStdout(), p.cmd.ErrOrStderr()
	well, ill := &errWriter{w: stdout}, &errWriter{w: stderr}
	out, problems := screenOf(p.cmd, stdout), screenOf(p.cmd, stderr)
	for _, h := range all {
		if h.Error == "" {
			well.printf("%s is %s: successfully committed proposal: took = %s\n", out.text(h.Endpoint), out.paint(green, "healthy"), h.Took)
		} else {
			ill.printf("%s is %s: failed to commit proposal: %s\n", problems.text(h.Endpoint), problems.paint(red, "unhealthy"), problems.text(h.Error))
		}
	}
	return errors.Join(well.err, ill.err)
}

func (p *simplePrinter) EndpointStatus(all []endpointStatus) error {
	return p.rows(statusRows(all))
}

func (p *simplePrinter) EndpointHashKV(all []endpointHash) error {
	return p.rows(hashRows(all))
}

// rows prints the rows of a table as lines with commas, without the header.
func (p *simplePrinter) rows(_ []string, rows [][]string) error {
	s := &errWriter{w: p.out}
	for _, row := range rows {
		s.printf("%s\n", strings.Join(row, ", "))
	}
	return s.err
}
