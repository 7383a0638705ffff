package machine

import (
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// A gap is a place in a large read-only response whose rows are read only while it is sent. Lengths include the gaps.

// Responses are built as bytes, because the store already holds the rows as protobuf messages.

// Protobuf tags of response fields: number<<3 | wire type.
const (
	tagHeader    = 1<<3 | 2 // of every response
	tagRevision  = 3 << 3   // ResponseHeader
	fieldPrevKV  = 2<<3 | 2 // PutResponse
	tagDeleted   = 2 << 3   // DeleteRangeResponse
	fieldPrevKVs = 3<<3 | 2 // DeleteRangeResponse
	tagSucceeded = 2 << 3   // TxnResponse
	tagResponse  = 3<<3 | 2 // TxnResponse

	tagLeaseID  = 2 << 3 // LeaseGrantResponse
	tagLeaseTTL = 3 << 3 // LeaseGrantResponse

	tagMembers         = 2<<3 | 2 // MemberListResponse
	tagMemberID        = 1 << 3   // Member
	tagMemberName      = 2<<3 | 2 // Member
	tagMemberPeerURL   = 3<<3 | 2 // Member
	tagMemberClientURL = 4<<3 | 2 // Member
	tagMemberLearner   = 5 << 3   // Member

	tagAlarms      = 2<<3 | 2 // AlarmResponse
	tagAlarmMember = 1 << 3   // AlarmMember
	tagAlarmType   = 2 << 3   // AlarmMember

	tagRangeResponse  = 1<<3 | 2 // ResponseOp
	tagPutResponse    = 2<<3 | 2 // ResponseOp
	tagDeleteResponse = 3<<3 | 2 // ResponseOp
	tagTxnResponse    = 4<<3 | 2 // ResponseOp
)

func appendVarint(dst []byte, v uint64) []byte { return binary.AppendUvarint(dst, v) }

// appendMessage appends a field that holds a message.
func appendMessage(dst []byte, tag byte, message []byte) []byte {
	dst = appendVarint(append(dst, tag), uint64(len(message)))
	return append(dst, message...)
}

// appendTxn runs the branch that t takes, after its compares were evaluated and its operations checked. If a caller
// waits for the response, it appends that to dst without the header.
func (r *executor) appendTxn(dst []byte, t *command.Txn) ([]byte, error) {
	branch, succeeded := r.nextBranch(t)
	if r.wantResponse && succeeded {
		dst = append(dst, tagSucceeded, 1)
	}
	for i := range branch {
		var err error
		if dst, err = r.appendOp(dst, &branch[i]); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// appendOp runs one operation and appends its response as a field of a TxnResponse. As in etcd, its header has only the
// revision, and that of a nested transaction is empty. The KeyValues of a large range are left out and noted in r.gaps,
// to be read while the response is sent.
func (r *executor) appendOp(dst []byte, o *command.Op) ([]byte, error) {
	switch {
	case o.Range != nil:
		if !r.wantResponse {
			return dst, nil
		}
		// Release the previous answer before reading the next one. Otherwise two transactions that each hold a part of
		// the memory budget for answers could wait for each other for ever.
		r.held.Release()
		a, err := r.reader.Range(*o.Range)
		switch {
		case err == nil:
			if err = r.addResponseBytes(len(a.Body)); err != nil {
				a.Release()
			}
		case r.writer != nil && errors.Is(err, mvcc.ErrAnswerTooLarge):
			r.dropResponse(err)
		}
		if r.responseErr != nil {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		dst = appendResponse(dst, tagRangeResponse, a.Revision, a.Body, a.Rows.Len())
		if a.Rows != nil {
			r.gaps = append(r.gaps, Gap{len(dst) - len(a.Body), a.Rows})
		}
		r.held, r.held.Body = a, nil
		return dst, nil
	case o.Put != nil:
		prev := r.put(o.Put)
		if !r.wantResponse {
			return dst, nil
		}
		r.inner = r.inner[:0]
		if o.Put.PrevKV && prev.Exists() && r.addResponseBytes(len(prev.Encoded)) == nil {
			r.inner = appendMessage(r.inner, fieldPrevKV, prev.Encoded)
		}
		return appendResponse(dst, tagPutResponse, r.writer.Revision(), r.inner, 0), nil
	case o.Delete != nil:
		r.inner = r.delete(r.inner[:0], o.Delete)
		if !r.wantResponse {
			return dst, nil
		}
		return appendResponse(dst, tagDeleteResponse, r.writer.Revision(), r.inner, 0), nil
	case o.Txn != nil:
		first := len(r.gaps)
		nested, err := r.appendTxn(nil, o.Txn)
		if err != nil || !r.wantResponse {
			return dst, err
		}
		missing := 0
		for _, g := range r.gaps[first:] {
			missing += g.Rows.Len()
		}
		dst = appendResponse(dst, tagTxnResponse, 0, nested, missing)
		for i := first; i < len(r.gaps); i++ {
			r.gaps[i].At += len(dst) - len(nested)
		}
	}
	return dst, nil
}

// appendResponse appends one ResponseOp to an encoded TxnResponse; tag says which kind. The response in it is a header
// with this revision (empty for 0), followed by body. The lengths include missing more bytes, which are inserted when
// the response is sent.
func appendResponse(dst []byte, tag byte, revision ident.Revision, body []byte, missing int) []byte {
	var head [2 + 1 + binary.MaxVarintLen64]byte
	header := append(head[:0], tagHeader, 0)
	if revision != 0 {
		header = appendVarint(append(header, tagRevision), uint64(revision))
		header[1] = byte(len(header) - 2)
	}
	response := len(header) + len(body) + missing
	op := 1 + varintLen(response) + response
	dst = appendVarint(append(dst, tagResponse), uint64(op))
	dst = appendVarint(append(dst, tag), uint64(response))
	return append(append(dst, header...), body...)
}

func varintLen(n int) int { return protowire.SizeVarint(uint64(n)) }
