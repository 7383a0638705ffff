package main

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
)

// The field numbers of a transaction and its parts.
const (
	txnCompare, txnSuccess, txnFailure            = 1, 2, 3
	compareTarget, compareKey, compareModRevision = 2, 3, 6
	opRange, opPut, opDeleteRange                 = 1, 2, 3
	requestKey, putValue, putLease                = 1, 2, 3
	answerSucceeded                               = 2
)

// An objectWrite describes a transaction that writes an object of Kubernetes. It is equivalent to
// the result of objectTxn.
type objectWrite struct {
	step     step
	kind     kubeobject.Kind
	object   int
	revision int64 // expected revision of the object; 0 if it is created
	lease    int64
	now      time.Duration
	// read requests the current object if the revision differs, as apiservers before 1.38 do
	// except when they create an object.
	read      bool
	encrypted bool // the value does not compress
}

// appendTo appends the encoded transaction. It writes the value directly into b, to avoid
// allocating and copying values of 10 KB.
func (w objectWrite) appendTo(b []byte) []byte {
	key := w.kind.Key(w.object)
	keyBytes := protowire.SizeTag(requestKey) + protowire.SizeBytes(len(key))

	compareBytes := protowire.SizeTag(compareTarget) + protowire.SizeVarint(uint64(pb.Compare_MOD)) + keyBytes +
		protowire.SizeTag(compareModRevision) + protowire.SizeVarint(uint64(w.revision))
	b = appendLength(b, txnCompare, compareBytes)
	b = appendNumber(b, compareTarget, uint64(pb.Compare_MOD))
	b = appendContent(b, compareKey, key)
	b = appendNumber(b, compareModRevision, uint64(w.revision))

	if w.step == remove {
		b = appendLength(b, txnSuccess, protowire.SizeTag(opDeleteRange)+protowire.SizeBytes(keyBytes))
		b = appendLength(b, opDeleteRange, keyBytes)
		b = appendContent(b, requestKey, key)
	} else {
		putBytes := keyBytes + protowire.SizeTag(putValue) + protowire.SizeBytes(w.kind.ValueBytes())
		if w.lease != 0 {
			putBytes += protowire.SizeTag(putLease) + protowire.SizeVarint(uint64(w.lease))
		}
		b = appendLength(b, txnSuccess, protowire.SizeTag(opPut)+protowire.SizeBytes(putBytes))
		b = appendLength(b, opPut, putBytes)
		b = appendContent(b, requestKey, key)
		b = appendLength(b, putValue, w.kind.ValueBytes())
		b = w.kind.Value(b, w.object, w.now)
		if w.encrypted {
			kubeobject.Scramble(b[len(b)-w.kind.ValueBytes():])
		}
		if w.lease != 0 {
			b = appendNumber(b, putLease, uint64(w.lease))
		}
	}
	if w.read {
		b = appendLength(b, txnFailure, protowire.SizeTag(opRange)+protowire.SizeBytes(keyBytes))
		b = appendLength(b, opRange, keyBytes)
		b = appendContent(b, requestKey, key)
	}
	return b
}

func appendNumber(b []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

func appendContent(b []byte, field protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), content)
}

// appendLength starts a field. The caller appends the content.
func appendLength(b []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(length))
}

// A writeAnswer has the relevant parts of the answer to an objectWrite.
type writeAnswer struct {
	succeeded bool
	// revision is the revision of the object after the write, or its current one if that differs
	// from the expected one. It is 0 if there is no object.
	revision int64
	store    int64 // the revision of the store
}

// parseWriteAnswer parses an answer. It only decodes it completely if the write has failed, which
// is rare.
func parseWriteAnswer(b []byte) (a writeAnswer, err error) {
	err = fields(b, func(number protowire.Number, value uint64, content []byte) {
		switch number {
		case answerSucceeded:
			a.succeeded = value != 0
		case answerHeader:
			a.store = revisionOf(content)
			a.revision = a.store
		}
	})
	if err != nil || a.succeeded {
		return a, err
	}
	var whole pb.TxnResponse
	if err := proto.Unmarshal(b, &whole); err != nil {
		return a, fmt.Errorf("decode the answer to a transaction: %w", err)
	}
	a.revision = 0
	for _, r := range whole.Responses {
		for _, kv := range r.GetResponseRange().GetKvs() {
			a.revision = kv.ModRevision
		}
	}
	return a, nil
}
