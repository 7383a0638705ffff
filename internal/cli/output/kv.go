package output

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/terminal"
)

// GetReply shows keys with their values.
func GetReply(r *pb.RangeResponse) Reply {
	return Reply{
		Data:   r,
		Simple: func(p *Printer) { p.kvLines(r.Kvs...) },
		table:  func(p *Printer) { p.kvTable(r.Kvs...) },
		fields: func(p *Printer) {
			p.kvFields("", r.Kvs...)
			p.field("More", r.More)
			p.field("Count", r.Count)
		},
	}
}

// PutReply shows the result of a put.
func PutReply(r *pb.PutResponse) Reply {
	previous := optional(r.GetPrevKv())
	return writeReply(r, "OK", previous, func(p *Printer) { p.kvFields("Prev", previous...) })
}

// DelReply shows the number of deleted keys.
func DelReply(r *pb.DeleteRangeResponse) Reply {
	return writeReply(r, r.GetDeleted(), r.GetPrevKvs(), func(p *Printer) {
		p.field("Deleted", r.Deleted)
		p.kvFields("Prev", r.PrevKvs...)
	})
}

// writeReply shows the result of a write, and then the keys as they were before.
func writeReply(r proto.Message, result any, previous []*mvccpb.KeyValue, fields func(*Printer)) Reply {
	return Reply{
		Data:   r,
		fields: fields,
		Simple: func(p *Printer) {
			p.Line("%v", result)
			if p.Format == Table && len(previous) > 0 {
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

// TxnReply shows whether the conditions held, and the replies of the operations.
func TxnReply(r *pb.TxnResponse) Reply {
	return Reply{
		Data: r,
		json: func(p *Printer) { p.JSON(jsonTxnOf(r)) },
		Simple: func(p *Printer) {
			if r.Succeeded {
				p.Line("SUCCESS")
			} else {
				p.Line("FAILURE")
			}
			p.operations(r.Responses)
		},
		fields: func(p *Printer) {
			p.field("Succeeded", r.Succeeded)
			p.operations(r.Responses)
		},
	}
}

// operations prints the replies inside a transaction in the same way as separate ones.
func (p *Printer) operations(ops []*pb.ResponseOp) {
	for _, op := range ops {
		if p.Format == Simple {
			p.Line("")
		}
		switch r := op.GetResponse().(type) { // an empty operation has no reply
		case *pb.ResponseOp_ResponseRange:
			p.Err = p.Print(GetReply(r.ResponseRange))
		case *pb.ResponseOp_ResponsePut:
			p.Err = p.Print(PutReply(r.ResponsePut))
		case *pb.ResponseOp_ResponseDeleteRange:
			p.Err = p.Print(DelReply(r.ResponseDeleteRange))
		case *pb.ResponseOp_ResponseTxn:
			p.Err = p.Print(TxnReply(r.ResponseTxn))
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

// WatchReply shows events.
func WatchReply(r *clientv3.WatchResponse) Reply {
	return Reply{
		Data:  r,
		table: func(p *Printer) { p.eventRows(r.Events) },
		Simple: func(p *Printer) {
			for _, e := range r.Events {
				p.Line("%v", e.Type)
				p.kvLines(append(optional(e.PrevKv), e.Kv)...)
			}
		},
		fields: func(p *Printer) {
			p.header(r.Header)
			for _, e := range r.Events {
				p.field("Type", e.Type)
				p.kvFields("Prev", optional(e.PrevKv)...)
				p.kvFields("", e.Kv)
			}
		},
		protobuf: func(p *Printer) {
			p.protobuf(&pb.WatchResponse{Header: r.Header, CompactRevision: r.CompactRevision, Canceled: r.Canceled, Created: r.Created, Events: r.Events})
		},
	}
}

// eventRows prints each event as a row. The width of later keys is unknown, so the key column grows and there is no frame.
func (p *Printer) eventRows(events []*clientv3.Event) {
	table := terminal.TableOf(p.cmd)
	printRow := func(kind, revision any, key, value string) {
		p.keyWidth = max(p.keyWidth, len([]rune(key)))
		p.Line("%s", table.Truncate(fmt.Sprintf("%-6v  %10v  %-*s  %s", kind, revision, p.keyWidth, key, value)))
	}
	if p.keyWidth == 0 && len(events) > 0 {
		p.keyWidth = 16
		printRow("TYPE", "REVISION", "KEY", "VALUE")
	}
	for _, e := range events {
		value := p.Cell(e.Kv.GetValue())
		if e.PrevKv != nil {
			value = strings.TrimSpace(value + " (before: " + p.Cell(e.PrevKv.GetValue()) + ")")
		}
		printRow(e.Type, e.Kv.GetModRevision(), p.Cell(e.Kv.GetKey()), value)
	}
}

// kvLines prints only what people and shell scripts need: keys and values, unchanged, each in its own line.
func (p *Printer) kvLines(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if !p.ValueOnly {
			p.Line("%s", p.Encoded(kv.GetKey()))
		}
		p.Line("%s", terminal.Multiline(p.Value(kv.GetKey(), kv.GetValue())))
	}
}

func (p *Printer) kvFields(prefix string, kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		p.quoted(prefix+"Key", kv.GetKey())
		p.field(prefix+"CreateRevision", kv.GetCreateRevision())
		p.field(prefix+"ModRevision", kv.GetModRevision())
		p.field(prefix+"Version", kv.GetVersion())
		p.quoted(prefix+"Value", kv.GetValue())
		p.id(prefix+"Lease", "%016x", kv.GetLease())
	}
}

func (p *Printer) kvTable(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		lease := ""
		if kv.GetLease() != 0 {
			lease = fmt.Sprintf("%016x", kv.GetLease())
		}
		p.AddRow(p.Cell(kv.GetKey()), p.Cell(kv.GetValue()), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), lease)
	}
	p.EndTable("key", "value", "created", "modified", "version", "lease")
}
