package member

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

const recordVersion = 1

const (
	flagLearner   = 1
	flagRemoved   = 2
	flagObserver  = 4
	flagAutoLeave = 1
)

var confStateKey = store.AppendKey(nil, store.FamilyMember, "c")

// ErrRecord means that a stored record is damaged, or has a version that this program does not know.
var ErrRecord = errors.New("a record of the cluster's members cannot be read")

func memberKey(id ident.MemberID) []byte {
	return store.AppendKey(nil, store.FamilyMember, string(binary.BigEndian.AppendUint64([]byte{'m'}, uint64(id))))
}

// Encode returns the value of the record of m. The id is in the record's key.
func Encode(m Member) []byte {
	var flags byte
	if m.Learner {
		flags |= flagLearner
	}
	if m.Removed {
		flags |= flagRemoved
	}
	if m.Observer {
		flags |= flagObserver
	}
	b := []byte{recordVersion, flags}
	b = codec.AppendSpan(b, m.Name)
	b = appendStrings(b, m.PeerURLs)
	b = appendStrings(b, m.ClientURLs)
	return codec.Seal(b)
}

// Decode decodes the value of the record of the member with this id. The error is ErrRecord.
func Decode(id ident.MemberID, b []byte) (Member, error) {
	r, flags, err := unseal(b)
	if err != nil {
		return Member{}, fmt.Errorf("member %v: %w", id, err)
	}
	m := Member{ID: id, Learner: flags&flagLearner != 0, Observer: flags&flagObserver != 0,
		Removed: flags&flagRemoved != 0}
	m.Name = string(r.Span())
	m.PeerURLs = readStrings(r)
	m.ClientURLs = readStrings(r)
	if flags&^(flagLearner|flagRemoved|flagObserver) != 0 || !r.Done() {
		return Member{}, fmt.Errorf("member %v: %w", id, ErrRecord)
	}
	return m, nil
}

// EncodeConfState returns the value of the record of Raft's configuration.
func EncodeConfState(cs *raftpb.ConfState) []byte {
	var flags byte
	if cs.GetAutoLeave() {
		flags = flagAutoLeave
	}
	b := []byte{recordVersion, flags}
	for _, ids := range [][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing(), cs.GetLearnersNext()} {
		b = codec.AppendUint64s(binary.AppendUvarint(b, uint64(len(ids))), ids...)
	}
	return codec.Seal(b)
}

// DecodeConfState decodes the value of the record of Raft's configuration. The error is ErrRecord.
func DecodeConfState(b []byte) (*raftpb.ConfState, error) {
	r, flags, err := unseal(b)
	if err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	cs := &raftpb.ConfState{Voters: readIDs(r), Learners: readIDs(r), VotersOutgoing: readIDs(r), LearnersNext: readIDs(r)}
	if flags&flagAutoLeave != 0 {
		cs.AutoLeave = new(true)
	}
	if flags&^flagAutoLeave != 0 || !r.Done() {
		return nil, fmt.Errorf("configuration: %w", ErrRecord)
	}
	return cs, nil
}

func appendStrings(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = codec.AppendSpan(b, s)
	}
	return b
}

// unseal checks the checksum and version of a record, and returns its flags and a reader for the rest.
func unseal(b []byte) (r *codec.Reader, flags byte, err error) {
	body, _ := codec.Unseal(b)
	if len(body) < 2 {
		return nil, 0, fmt.Errorf("%w: its checksum does not match", ErrRecord)
	}
	if b[0] != recordVersion {
		return nil, 0, fmt.Errorf("%w: it has version %d, this build knows %d", ErrRecord, b[0], recordVersion)
	}
	return new(codec.NewReader(body[2:])), b[1], nil
}

func readStrings(r *codec.Reader) (list []string) {
	for range r.Count(1) {
		list = append(list, string(r.Span()))
	}
	return list
}

func readIDs(r *codec.Reader) (list []uint64) {
	for range r.Count(8) {
		list = append(list, r.Uint64())
	}
	return list
}
