package main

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

// rawCodec sends and receives encoded messages, so that the generator uses little CPU time.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

// Unmarshal reuses the slice that v points to.
func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	b := v.(*[]byte)
	*b = (*b)[:0]
	for _, d := range data {
		*b = append(*b, d.ReadOnlyData()...)
	}
	return nil
}

// A rangeAnswer has the relevant parts of an etcdserverpb.RangeResponse.
type rangeAnswer struct {
	keys  int // number of keys in this answer
	count int // number of keys in the range
	more  bool
	last  []byte // the last key
	// revision is the revision of the store.
	revision int64
}

// The field numbers of a RangeResponse and its keys.
const (
	rangeKvs   = 2
	rangeMore  = 3
	rangeCount = 4
	kvKey      = 1
)

// parseRangeAnswer parses a message. It only decodes the last key, which it copies.
func parseRangeAnswer(b []byte) (a rangeAnswer, err error) {
	var last []byte
	err = fields(b, func(number protowire.Number, value uint64, content []byte) {
		switch number {
		case answerHeader:
			a.revision = revisionOf(content)
		case rangeKvs:
			a.keys++
			last = content
		case rangeMore:
			a.more = value != 0
		case rangeCount:
			a.count = int(value)
		}
	})
	if err != nil {
		return a, err
	}
	return a, fields(last, func(number protowire.Number, _ uint64, content []byte) {
		if number == kvKey {
			a.last = bytes.Clone(content)
		}
	})
}

// The field numbers of a response header.
const (
	answerHeader   = 1
	headerRevision = 3
)

// revisionOf returns the revision in a header, or 0 if it is invalid.
func revisionOf(header []byte) (revision int64) {
	_ = fields(header, func(number protowire.Number, value uint64, _ []byte) {
		if number == headerRevision {
			revision = int64(value)
		}
	})
	return revision
}

// messages has buffers for answers.
var messages = sync.Pool{New: func() any { return new([]byte) }}

// list reads a range without decoding the keys.
func (a api) list(ctx context.Context, r *pb.RangeRequest) (rangeAnswer, error) {
	message := messages.Get().(*[]byte)
	defer messages.Put(message)
	if err := a.conn.Invoke(ctx, "/etcdserverpb.KV/Range", r, message); err != nil {
		return rangeAnswer{}, err
	}
	return parseRangeAnswer(*message)
}

// A watchAnswer has the relevant parts of an etcdserverpb.WatchResponse.
type watchAnswer struct {
	created, canceled bool
	events            int
	last              []byte // value of the last event; a part of the message
}

// The field numbers of the relevant fields.
const (
	watchCreated  = 3
	watchCanceled = 4
	watchEvents   = 11
	eventKV       = 2
	kvModRevision = 3
	kvValue       = 5
)

var errNotProto = errors.New("an answer is not a protocol buffer")

// parseWatchAnswer parses a message without decoding all of it.
func parseWatchAnswer(b []byte) (a watchAnswer, err error) {
	var event []byte
	err = fields(b, func(number protowire.Number, value uint64, content []byte) {
		switch number {
		case watchCreated:
			a.created = value != 0
		case watchCanceled:
			a.canceled = value != 0
		case watchEvents:
			a.events++
			event = content
		}
	})
	if err == nil && event != nil {
		a.last, err = valueOf(event)
	}
	return a, err
}

// valueOf returns the value in an event.
func valueOf(event []byte) (value []byte, err error) {
	var kv []byte
	if err := fields(event, func(number protowire.Number, _ uint64, content []byte) {
		if number == eventKV {
			kv = content
		}
	}); err != nil {
		return nil, err
	}
	err = fields(kv, func(number protowire.Number, _ uint64, content []byte) {
		if number == kvValue {
			value = content
		}
	})
	return value, err
}

// fields calls call for each field of a message, with a number or with bytes.
func fields(b []byte, call func(number protowire.Number, value uint64, content []byte)) error {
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
