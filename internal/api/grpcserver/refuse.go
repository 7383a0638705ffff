package grpcserver

import (
	"io"
	"net/http"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Limits for reading the first request of a refused connection.
const (
	refusedFrames = 64
	refusedBytes  = 128 << 10
)

// Refuse answers the first request on conn, an HTTP/2 connection that no server has accepted, and
// then sends GOAWAY. A gRPC call gets the status ResourceExhausted, and another request gets 503,
// each with the given message. With GOAWAY alone, the message would not reach the caller.
func Refuse(conn io.ReadWriter, message string) {
	_, _ = conn.Write(appendFrameHeader(nil, 0, http2.FrameSettings, 0, 0)) // the server has no settings
	var answer []byte
	stream, isGRPC := firstRequest(conn)
	if stream != 0 {
		answer = encodeRefusal(stream, isGRPC, message)
	}
	_, _ = conn.Write(appendGoAway(answer, stream, http2.ErrCodeEnhanceYourCalm, message))
}

// firstRequest reads frames up to the first request. It returns its stream and whether it is a gRPC
// call. The stream is 0 if no request comes within the limits.
func firstRequest(conn io.Reader) (stream uint32, isGRPC bool) {
	from := io.LimitReader(conn, refusedBytes)
	if _, err := io.CopyN(io.Discard, from, int64(len(http2.ClientPreface))); err != nil {
		return 0, false
	}
	frames := http2.NewFramer(io.Discard, from)
	frames.ReadMetaHeaders = hpack.NewDecoder(defaultTable, nil)
	for range refusedFrames {
		f, err := frames.ReadFrame()
		if err != nil {
			return 0, false
		}
		if request, ok := f.(*http2.MetaHeadersFrame); ok {
			for _, field := range request.RegularFields() {
				if field.Name == "content-type" {
					_, isGRPC = subtypeOf(field.Value)
				}
			}
			return request.StreamID, isGRPC
		}
	}
	return 0, false
}

// encodeRefusal returns a complete response with message: the status ResourceExhausted for gRPC, else a 503. It needs
// no dynamic table of HPACK.
func encodeRefusal(stream uint32, isGRPC bool, message string) []byte {
	e := headerEncoder{noIndexing: true}
	b := e.begin(nil, stream, isGRPC)
	if isGRPC {
		b = append(b, status200)
		b = e.appendContentType(b, contentType)
		return sealHeaders(e.appendStatus(b, status.New(codes.ResourceExhausted, message)), 0)
	}
	b = appendHTTPStatus(b, http.StatusServiceUnavailable)
	b = sealHeaders(e.appendContentType(b, "text/plain; charset=utf-8"), 0)
	b = appendFrameHeader(b, len(message)+1, http2.FrameData, http2.FlagDataEndStream, stream)
	return append(append(b, message...), '\n')
}
