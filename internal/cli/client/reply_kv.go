package client

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

func getReply(r *pb.RangeResponse) reply {
	return reply{
		data:   r,
		simple: func(p *printer) { p.kvLines(r.Kvs...) },
		table:  func(p *printer) { p.kvTable(r.Kvs...) },
		fields: func(p *printer) {
			p.kvFields("", r.Kvs...)
			p.field("More", r.More)
			p.field("Count", r.Count)
		},
	}
}

func putReply(r *pb.PutResponse) reply {
	previous := optional(r.GetPrevKv())
	return writeReply(r, "OK", previous, func(p *printer) { p.kvFields("Prev", previous...) })
}

func delReply(r *pb.DeleteRangeResponse) reply {
	return writeReply(r, r.GetDeleted(), r.GetPrevKvs(), func(p *printer) {
		p.field("Deleted", r.Deleted)
		p.kvFields("Prev", r.PrevKvs...)
	})
}

// writeReply shows the result of a write, and then the keys as they were before.
func writeReply(r proto.Message, result any, previous []*mvccpb.KeyValue, fields func(*printer)) reply {
	return reply{
		data:   r,
		fields: fields,
		simple: func(p *printer) {
			p.line("%v", result)
			if p.format == formatTable && len(previous) > 0 {
				p.kvTable(previous...)
			} else {
				p.kvLines(previous...)
			}
		},
	}
}

// optional returns a list with kv, or an empty one for nil.
func optional(kv *mvccpb.KeyValue) []*mvccpb.KeyValue {
	if kv == nil {
		return nil
	}
	return []*mvccpb.KeyValue{kv}
}

func txnReply(r *pb.TxnResponse) reply {
	return reply{
		data: r,
		json: func(p *printer) { p.json(jsonTxnOf(r)) },
		simple: func(p *printer) {
			if r.Succeeded {
				p.line("SUCCESS")
			} else {
				p.line("FAILURE")
			}
			p.operations(r.Responses)
		},
		fields: func(p *printer) {
			p.field("Succeeded", r.Succeeded)
			p.operations(r.Responses)
		},
	}
}

// operations prints the replies inside a transaction in the same way as separate ones.
func (p *printer) operations(ops []*pb.ResponseOp) {
	for _, op := range ops {
		if p.format == formatSimple {
			p.line("")
		}
		switch r := op.GetResponse().(type) { // an empty operation has no reply
		case *pb.ResponseOp_ResponseRange:
			p.err = p.print(getReply(r.ResponseRange))
		case *pb.ResponseOp_ResponsePut:
			p.err = p.print(putReply(r.ResponsePut))
		case *pb.ResponseOp_ResponseDeleteRange:
			p.err = p.print(delReply(r.ResponseDeleteRange))
		case *pb.ResponseOp_ResponseTxn:
			p.err = p.print(txnReply(r.ResponseTxn))
		}
	}
}

// jsonTxn is the reply to a transaction. The protobuf type cannot be used, because encoding/json
// would use Go's names for its oneof fields.
type jsonTxn struct {
	Header    *pb.ResponseHeader `json:"header,omitempty"`
	Succeeded bool               `json:"succeeded,omitempty"`
	Responses []jsonOp           `json:"responses,omitempty"`
}

type jsonOp struct {
	Response struct {
		Range       *pb.RangeResponse       `json:"response_range,omitempty"`
		Put         *pb.PutResponse         `json:"response_put,omitempty"`
		DeleteRange *pb.DeleteRangeResponse `json:"response_delete_range,omitempty"`
		Txn         *jsonTxn                `json:"response_txn,omitempty"`
	} `json:"Response"`
}

func jsonTxnOf(r *pb.TxnResponse) *jsonTxn {
	if r == nil {
		return nil
	}
	t := &jsonTxn{Header: r.GetHeader(), Succeeded: r.GetSucceeded()}
	for _, response := range r.GetResponses() {
		var op jsonOp
		op.Response.Range = response.GetResponseRange()
		op.Response.Put = response.GetResponsePut()
		op.Response.DeleteRange = response.GetResponseDeleteRange()
		op.Response.Txn = jsonTxnOf(response.GetResponseTxn())
		t.Responses = append(t.Responses, op)
	}
	return t
}

func watchReply(r *clientv3.WatchResponse) reply {
	return reply{
		data:  r,
		table: func(p *printer) { p.eventRows(r.Events) },
		simple: func(p *printer) {
			for _, e := range r.Events {
				p.line("%v", e.Type)
				p.kvLines(append(optional(e.PrevKv), e.Kv)...)
			}
		},
		fields: func(p *printer) {
			p.header(r.Header)
			for _, e := range r.Events {
				p.field("Type", e.Type)
				p.kvFields("Prev", optional(e.PrevKv)...)
				p.kvFields("", e.Kv)
			}
		},
		protobuf: func(p *printer) {
			p.protobuf(&pb.WatchResponse{Header: r.Header, CompactRevision: r.CompactRevision, Canceled: r.Canceled, Created: r.Created, Events: r.Events})
		},
	}
}

// eventRows prints each event as a row. The width of later keys is unknown, so the key column grows and there is no frame.
func (p *printer) eventRows(events []*clientv3.Event) {
	table := tableOf(p.cmd)
	printRow := func(kind, revision any, key, value string) {
		p.keyWidth = max(p.keyWidth, len([]rune(key)))
		p.line("%s", table.truncate(fmt.Sprintf("%-6v  %10v  %-*s  %s", kind, revision, p.keyWidth, key, value)))
	}
	if p.keyWidth == 0 && len(events) > 0 {
		p.keyWidth = 16
		printRow("TYPE", "REVISION", "KEY", "VALUE")
	}
	for _, e := range events {
		value := p.cell(e.Kv.GetValue())
		if e.PrevKv != nil {
			value = strings.TrimSpace(value + " (before: " + p.cell(e.PrevKv.GetValue()) + ")")
		}
		printRow(e.Type, e.Kv.GetModRevision(), p.cell(e.Kv.GetKey()), value)
	}
}

// kvLines prints only what people and shell scripts need: keys and values, unchanged, each in its own line.
func (p *printer) kvLines(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if !p.valueOnly {
			p.line("%s", p.encoded(kv.GetKey()))
		}
		p.line("%s", multiline(p.value(kv.GetKey(), kv.GetValue())))
	}
}

func (p *printer) kvFields(prefix string, kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		p.quoted(prefix+"Key", kv.GetKey())
		p.field(prefix+"CreateRevision", kv.GetCreateRevision())
		p.field(prefix+"ModRevision", kv.GetModRevision())
		p.field(prefix+"Version", kv.GetVersion())
		p.quoted(prefix+"Value", kv.GetValue())
		p.id(prefix+"Lease", "%016x", kv.GetLease())
	}
}

func (p *printer) kvTable(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		lease := ""
		if kv.GetLease() != 0 {
			lease = fmt.Sprintf("%016x", kv.GetLease())
		}
		p.addRow(p.cell(kv.GetKey()), p.cell(kv.GetValue()), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), lease)
	}
	p.endTable("key", "value", "created", "modified", "version", "lease")
}
