package jsonapi

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// marshaler encodes JSON as etcd does: with the field names of the protocol, 64-bit numbers as strings,
// and bytes in base64. It omits fields without a value, and ignores unknown fields when it reads.
type marshaler struct {
	*runtime.JSONPb
	maxBytes int64 // size limit of a message that is read
}

func newMarshaler(most int64) *marshaler {
	return &marshaler{&runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}, most}
}

// Marshal encodes v. The last message of a failed stream has the fields of older gateways beside
// the current ones, because clients of both kinds exist.
func (f *marshaler) Marshal(v any) ([]byte, error) {
	if chunk, ok := v.(map[string]proto.Message); ok {
		if s, ok := chunk["error"].(*statuspb.Status); ok {
			return json.Marshal(map[string]streamError{"error": newStreamError(s)})
		}
	}
	return f.JSONPb.Marshal(v)
}

// NewDecoder returns a decoder of the messages in r, which is the body of a request.
func (f *marshaler) NewDecoder(r io.Reader) runtime.Decoder {
	b, _ := r.(body)
	return NewDecoder(r, f.maxBytes, b.claim, f.Unmarshal)
}

// bomStripper reads r without the byte-order mark at its beginning.
type bomStripper struct {
	r     *bufio.Reader
	begun bool
}

const byteOrderMark = "\xef\xbb\xbf"

// Read reads without a leading UTF-8 byte-order mark. It waits for more than one byte only if the first is that of a
// mark, with which no JSON begins.
func (u *bomStripper) Read(p []byte) (int, error) {
	if !u.begun {
		u.begun = true
		if first, _, err := u.r.ReadRune(); err != nil {
			return 0, err
		} else if string(first) != byteOrderMark {
			_ = u.r.UnreadRune() // it cannot fail after ReadRune
		}
	}
	return u.r.Read(p)
}

// streamError is the error in the last message of a failed stream.
type streamError struct {
	GRPCCode   codes.Code `json:"grpc_code"`
	Code       codes.Code `json:"code"`
	HTTPCode   int        `json:"http_code"`
	HTTPStatus string     `json:"http_status"`
	Message    string     `json:"message"`
}

func newStreamError(s *statuspb.Status) streamError {
	code := restoreCode(status.FromProto(s)).Code()
	answer := runtime.HTTPStatusFromCode(code)
	return streamError{code, code, answer, http.StatusText(answer), s.Message}
}
