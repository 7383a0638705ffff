package kubeload

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/wire"
)

// An ObjectWrite describes a transaction that writes an object of Kubernetes. It is equivalent to
// the result of ObjectTxn.
type ObjectWrite struct {
	Step     Step
	Kind     kubeobject.Kind
	object   int
	Revision int64 // expected revision of the object; 0 if it is created
	lease    int64
	now      time.Duration
	// read requests the current object if the revision differs, as apiservers before 1.38 do
	// except when they create an object.
	read      bool
	encrypted bool // the value does not compress
}

// AppendTo appends the encoded transaction. It writes the value directly into b, to avoid
// allocating and copying values of 10 KB.
func (w ObjectWrite) AppendTo(b []byte) []byte {
	key := w.Kind.Key(w.object)
	keyBytes := protowire.SizeTag(wire.RequestKey) + protowire.SizeBytes(len(key))

	compareBytes := protowire.SizeTag(wire.CompareTarget) + protowire.SizeVarint(uint64(pb.Compare_MOD)) + keyBytes +
		protowire.SizeTag(wire.CompareModRevision) + protowire.SizeVarint(uint64(w.Revision))
	b = wire.AppendLength(b, wire.TxnCompare, compareBytes)
	b = wire.AppendNumber(b, wire.CompareTarget, uint64(pb.Compare_MOD))
	b = wire.AppendContent(b, wire.CompareKey, key)
	b = wire.AppendNumber(b, wire.CompareModRevision, uint64(w.Revision))

	if w.Step == Remove {
		b = wire.AppendLength(b, wire.TxnSuccess, protowire.SizeTag(wire.OpDeleteRange)+protowire.SizeBytes(keyBytes))
		b = wire.AppendLength(b, wire.OpDeleteRange, keyBytes)
		b = wire.AppendContent(b, wire.RequestKey, key)
	} else {
		putBytes := keyBytes + protowire.SizeTag(wire.PutValue) + protowire.SizeBytes(w.Kind.ValueBytes())
		if w.lease != 0 {
			putBytes += protowire.SizeTag(wire.PutLease) + protowire.SizeVarint(uint64(w.lease))
		}
		b = wire.AppendLength(b, wire.TxnSuccess, protowire.SizeTag(wire.OpPut)+protowire.SizeBytes(putBytes))
		b = wire.AppendLength(b, wire.OpPut, putBytes)
		b = wire.AppendContent(b, wire.RequestKey, key)
		b = wire.AppendLength(b, wire.PutValue, w.Kind.ValueBytes())
		b = w.Kind.Value(b, w.object, w.now)
		if w.encrypted {
			kubeobject.Scramble(b[len(b)-w.Kind.ValueBytes():])
		}
		if w.lease != 0 {
			b = wire.AppendNumber(b, wire.PutLease, uint64(w.lease))
		}
	}
	if w.read {
		b = wire.AppendLength(b, wire.TxnFailure, protowire.SizeTag(wire.OpRange)+protowire.SizeBytes(keyBytes))
		b = wire.AppendLength(b, wire.OpRange, keyBytes)
		b = wire.AppendContent(b, wire.RequestKey, key)
	}
	return b
}

// A writeAnswer has the relevant parts of the answer to an ObjectWrite.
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
	err = wire.Fields(b, func(number protowire.Number, value uint64, content []byte) {
		switch number {
		case wire.AnswerSucceeded:
			a.succeeded = value != 0
		case wire.AnswerHeader:
			a.store = wire.RevisionOf(content)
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

// A Step is an operation of Kubernetes on an object.
type Step int

const (
	Create Step = iota
	Update
	Remove
)

// ObjectTxn returns the transaction of a step. A create compares with revision 0 and has no failure
// branch. The others read the current object if the comparison fails.
func ObjectTxn(key []byte, revision int64, value []byte, s Step) *pb.TxnRequest {
	t := &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}}}
	if s == Remove {
		t.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}}
	} else {
		t.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}}
	}
	if s != Create {
		t.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}}
	}
	return t
}
