package wire

import "google.golang.org/protobuf/encoding/protowire"

// The field numbers of a transaction and its parts.
const (
	TxnCompare, TxnSuccess, TxnFailure            = 1, 2, 3
	CompareTarget, CompareKey, CompareModRevision = 2, 3, 6
	OpRange, OpPut, OpDeleteRange                 = 1, 2, 3
	RequestKey, PutValue, PutLease                = 1, 2, 3
	AnswerSucceeded                               = 2
)

// Deletion is the start of an encoded deletion. A put has the type 0, which is omitted.
const Deletion = "\x08\x01"

// ProgressRequest is an encoded etcdserverpb.WatchRequest for progress.
var ProgressRequest = []byte{3<<3 | 2, 0}

// AppendNumber appends a field with a number.
func AppendNumber(b []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

// AppendContent appends a field with bytes.
func AppendContent(b []byte, field protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), content)
}

// AppendLength starts a field. The caller appends the content.
func AppendLength(b []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(length))
}
