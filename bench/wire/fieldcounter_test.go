package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// streamOf returns messages as they are encoded in a stream.
func streamOf(t *testing.T, messages ...proto.Message) []byte {
	t.Helper()
	var b []byte
	for _, m := range messages {
		content, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		b = binary.BigEndian.AppendUint32(append(b, 0), uint32(len(content)))
		b = append(b, content...)
	}
	return b
}

// TestFieldCounter checks that events and keys are counted, and that look gets their first bytes, wherever
// the stream is split.
func TestFieldCounter(t *testing.T) {
	kv := func(key string, bytesOfValue int) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(key), ModRevision: 1 << 40, Value: bytes.Repeat([]byte("v"), bytesOfValue)}
	}
	header := &pb.ResponseHeader{ClusterId: 1 << 63, Revision: 5}
	watch := streamOf(t,
		&pb.WatchResponse{Header: header, Created: true},
		&pb.WatchResponse{Header: header, Events: []*mvccpb.Event{{Kv: kv("a", 300), PrevKv: kv("a", 200)}, {Type: mvccpb.Event_DELETE, Kv: kv("b", 0)}}},
		&pb.WatchResponse{},
		&pb.WatchResponse{Header: header, Events: []*mvccpb.Event{{Kv: kv("c", 70_000)}}},
		&pb.WatchResponse{Header: header, Canceled: true})
	read := streamOf(t,
		&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{kv("a", 10), kv("b", 1000)}}},
		&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Header: header, Kvs: []*mvccpb.KeyValue{kv("c", 0)}, Count: 3}})
	for _, piece := range []int{1, 3, 100, 1 << 20} {
		var starts []string
		messages := 0
		w := &FieldCounter{Field: WatchEvents, Wanted: func(n int64) int { return 1 + int(n) },
			Look:  func(start []byte) { starts = append(starts, string(start)) },
			Ended: func() error { messages++; return nil }}
		r := &FieldCounter{Field: RangeKvs, Wrapped: true}
		for _, c := range []struct {
			tally *FieldCounter
			bytes []byte
		}{{w, watch}, {r, read}} {
			for b := c.bytes; len(b) > 0; b = b[min(piece, len(b)):] {
				if err := c.tally.take(b[:min(piece, len(b))]); err != nil {
					t.Fatal(err)
				}
			}
		}
		if w.Elements.Load() != 3 || messages != 5 || w.Numbers[WatchCreated] != 1 || w.Numbers[WatchCanceled] != 1 {
			t.Errorf("in pieces of %d: %d events in %d messages, numbers %v",
				piece, w.Elements.Load(), messages, w.Numbers)
		}
		// A put starts with the key, field 2, and a deletion with its type, field 1.
		if len(starts) != 3 || starts[0] != "\x12" || starts[1] != "\x08\x01" || len(starts[2]) != 3 {
			t.Errorf("in pieces of %d: events begin with %q", piece, starts)
		}
		if r.Elements.Load() != 3 || r.Numbers[RangeCount] != 3 {
			t.Errorf("in pieces of %d: %d keys, numbers %v", piece, r.Elements.Load(), r.Numbers)
		}
	}
}

// TestFieldCounterRefuses checks that invalid streams are refused.
func TestFieldCounterRefuses(t *testing.T) {
	for name, b := range map[string][]byte{
		"compressed":            {1, 0, 0, 0, 1, 8},
		"a field too long":      {0, 0, 0, 0, 2, 0x5a, 9},
		"an unknown kind":       {0, 0, 0, 0, 1, 0x5d},
		"an end within a field": {0, 0, 0, 0, 1, 0x5a},
		"an endless number":     append([]byte{0, 0, 0, 0, 99}, bytes.Repeat([]byte{0xff}, 99)...),
	} {
		if err := (&FieldCounter{Field: WatchEvents}).take(b); !errors.Is(err, errNotMessages) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
