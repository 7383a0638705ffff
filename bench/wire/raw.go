package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// RawCodec sends and receives encoded messages, so that the generator uses little CPU time.
type RawCodec struct{}

// Name is that of the codec that the server uses.
func (RawCodec) Name() string { return "proto" }

// Marshal sends a []byte as it is.
func (RawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

// Unmarshal reuses the slice that v points to.
func (RawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	b := v.(*[]byte)
	*b = (*b)[:0]
	for _, d := range data {
		*b = append(*b, d.ReadOnlyData()...)
	}
	return nil
}

// A RangeAnswer has the relevant parts of an etcdserverpb.RangeResponse.
type RangeAnswer struct {
	Keys  int // number of keys in this answer
	Count int // number of keys in the range
	More  bool
	Last  []byte // the last key
	// Revision is the revision of the store.
	Revision int64
}

// The field numbers of a RangeResponse and its keys.
const (
	RangeKvs   = 2
	rangeMore  = 3
	RangeCount = 4
	KVKey      = 1
)

// parseRangeAnswer parses a message. It only decodes the last key, which it copies.
func parseRangeAnswer(b []byte) (a RangeAnswer, err error) {
	var last []byte
	err = Fields(b, func(number protowire.Number, value uint64, content []byte) {
		switch number {
		case AnswerHeader:
			a.Revision = RevisionOf(content)
		case RangeKvs:
			a.Keys++
			last = content
		case rangeMore:
			a.More = value != 0
		case RangeCount:
			a.Count = int(value)
		}
	})
	if err != nil {
		return a, err
	}
	return a, Fields(last, func(number protowire.Number, _ uint64, content []byte) {
		if number == KVKey {
			a.Last = bytes.Clone(content)
		}
	})
}

// The field numbers of a response header.
const (
	AnswerHeader   = 1
	HeaderRevision = 3
)

// RevisionOf returns the revision in a header, or 0 if it is invalid.
func RevisionOf(header []byte) (revision int64) {
	_ = Fields(header, func(number protowire.Number, value uint64, _ []byte) {
		if number == HeaderRevision {
			revision = int64(value)
		}
	})
	return revision
}

// messages has buffers for answers.
var messages = sync.Pool{New: func() any { return new([]byte) }}

// List reads a range without decoding the keys.
func (c *Connection) List(ctx context.Context, r *pb.RangeRequest) (RangeAnswer, error) {
	message := messages.Get().(*[]byte)
	defer messages.Put(message)
	if err := c.Invoke(ctx, "/etcdserverpb.KV/Range", r, message); err != nil {
		return RangeAnswer{}, err
	}
	return parseRangeAnswer(*message)
}

// A WatchAnswer has the relevant parts of an etcdserverpb.WatchResponse.
type WatchAnswer struct {
	Created, Canceled bool
	Events            int
	Last              []byte // value of the last event; a part of the message
}

// The field numbers of the relevant fields.
const (
	WatchCreated  = 3
	WatchCanceled = 4
	WatchEvents   = 11
	EventKV       = 2
	KVModRevision = 3
	KVValue       = 5
)

var errNotProto = errors.New("an answer is not a protocol buffer")

// ParseWatchAnswer parses a message without decoding all of it.
func ParseWatchAnswer(b []byte) (a WatchAnswer, err error) {
	var event []byte
	err = Fields(b, func(number protowire.Number, value uint64, content []byte) {
		switch number {
		case WatchCreated:
			a.Created = value != 0
		case WatchCanceled:
			a.Canceled = value != 0
		case WatchEvents:
			a.Events++
			event = content
		}
	})
	if err == nil && event != nil {
		a.Last, err = valueOf(event)
	}
	return a, err
}

// valueOf returns the value in an event.
func valueOf(event []byte) (value []byte, err error) {
	var kv []byte
	if err := Fields(event, func(number protowire.Number, _ uint64, content []byte) {
		if number == EventKV {
			kv = content
		}
	}); err != nil {
		return nil, err
	}
	err = Fields(kv, func(number protowire.Number, _ uint64, content []byte) {
		if number == KVValue {
			value = content
		}
	})
	return value, err
}

// Fields calls call for each field of a message, with a number or with bytes.
func Fields(b []byte, call func(number protowire.Number, value uint64, content []byte)) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return errNotProto
		}
		b = b[n:]
		var value uint64
		var content []byte
		switch kind {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			content, n = protowire.ConsumeBytes(b)
		default:
			return fmt.Errorf("%w: kind %d", errNotProto, kind)
		}
		if n < 0 {
			return errNotProto
		}
		call(number, value, content)
		b = b[n:]
	}
	return nil
}
