package grpcserver

import (
	"encoding/base64"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// requestHeaders is the decoded form of the headers of a call. Clients send the same headers again
// and again, so each connection caches some. Calls share them, and they never change.
type requestHeaders struct {
	fields     []hpack.HeaderField // without grpc-timeout, which differs between calls
	method     *method             // nil only if refusal is set
	path       string
	metadata   metadata.MD
	encoding   string              // compression of the messages in both directions; empty for none
	compressor encoding.Compressor // for encoding
	content    string              // content type of the answer
	length     int                 // content-length, or -1 if the client did not send it
	forwarded  bool                // the call came through a reverse proxy

	malformed  string         // why this is not a valid HTTP/2 request; empty if it is one
	refusal    *status.Status // answer for a call that no handler may see; nil for others
	httpStatus int            // HTTP status of the refusal
	httpStream *httpStream    // request other than a gRPC call; the headers are not shared then, and refusal is set
}

// timeoutField is the only header that is decoded for each call.
const timeoutField = "grpc-timeout"

// parseHeaders checks fields, and finds the method or the reason to refuse the call. The caller may reuse the slice.
func (s *Server) parseHeaders(fields []hpack.HeaderField) *requestHeaders {
	h := &requestHeaders{length: -1, content: contentType, fields: slices.Clone(fields), metadata: make(metadata.MD, len(fields))}
	p := headerParser{requestHeaders: h}
	for _, f := range fields {
		p.field(f)
	}
	if h.malformed = p.finish(); h.malformed != "" {
		return h
	}
	p.validateGRPC()
	if !p.isGRPC && s.o.HTTPHandler != nil {
		h.method, h.httpStream = s.httpMethod, newHTTPStream(p.pseudo, fields)
		return h
	}
	if h.refusal == nil {
		h.method, h.refusal = s.methodOf(h.path)
	}
	return h
}

// headerParser collects what is needed to check the headers.
type headerParser struct {
	*requestHeaders
	pseudo      [4]string // :method, :scheme, :path, :authority
	seen        [4]bool
	regular     bool   // there was a field other than a pseudo header
	requestType string // content type of the request
	isGRPC      bool
	unreadable  error // the error of malformed binary metadata
}

// pseudoHeaders are the pseudo headers of a request (RFC 9113, section 8.3.1).
var pseudoHeaders = [4]string{":method", ":scheme", ":path", ":authority"}

// hopByHop are the headers that belong to an HTTP/1 connection and are forbidden in HTTP/2 (RFC 9113, section 8.2.2).
var hopByHop = []string{"connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"}

// field takes one decoded header of a request. A violation of HTTP/2's rules goes to p.malformed; other headers
// become the call's options and metadata.
func (p *headerParser) field(f hpack.HeaderField) {
	if strings.HasPrefix(f.Name, ":") {
		i := slices.Index(pseudoHeaders[:], f.Name)
		if i < 0 || p.seen[i] || p.regular {
			p.malformed = "the pseudo header " + strconv.Quote(f.Name) + " is unknown, repeated, or follows a regular header"
			return
		}
		p.seen[i], p.pseudo[i] = true, f.Value
		if f.Name == ":authority" {
			p.metadata[f.Name] = []string{f.Value}
		}
		return
	}
	p.regular = true
	if !validName(f.Name) || !httpguts.ValidHeaderFieldValue(f.Value) {
		p.malformed = "the header " + strconv.Quote(f.Name) + " has invalid characters"
		return
	}
	if slices.Contains(hopByHop, f.Name) {
		p.malformed = "the header " + f.Name + " belongs to HTTP/1"
		return
	}
	switch f.Name {
	case "te":
		if f.Value != "trailers" {
			p.malformed = "te is not trailers"
		}
	case "content-length":
		if n, err := strconv.ParseUint(f.Value, 10, 62); err == nil {
			p.length = int(n)
		} else {
			p.malformed = "the content length is not a number"
		}
	case "content-type":
		p.requestType = f.Value
		var subtype string
		if subtype, p.isGRPC = subtypeOf(f.Value); p.isGRPC && subtype != "" {
			p.content = contentType + "+" + subtype
		}
		if p.isGRPC {
			p.metadata.Append(f.Name, f.Value)
		}
	case "grpc-encoding":
		if f.Value != "identity" {
			p.encoding = f.Value
		}
	case "grpc-message-type", "grpc-message", "grpc-status":
	default:
		p.forwarded = p.forwarded || f.Name == "x-forwarded-for" || f.Name == "forwarded"
		value, err := readMetadata(f.Name, f.Value)
		if err != nil {
			p.unreadable = fmt.Errorf("malformed binary metadata %q in header %q: %w", f.Value, f.Name, err)
			return
		}
		p.metadata.Append(f.Name, value)
	}
}

// finish returns why the request is malformed, or an empty string.
func (p *headerParser) finish() string {
	switch {
	case p.malformed != "":
		return p.malformed
	case p.pseudo[0] == "CONNECT": // the indexes are 0 :method, 1 :scheme, 2 :path
		return "CONNECT is not supported"
	case !p.seen[0] || !p.seen[1] || p.pseudo[2] == "":
		return ":method, :scheme or :path is missing"
	}
	p.path = p.pseudo[2]
	return ""
}

// validateGRPC refuses valid HTTP/2 requests that are not valid gRPC, with the messages of grpc-go.
func (p *headerParser) validateGRPC() {
	refuse := func(httpStatus int, code codes.Code, format string, args ...any) {
		p.refusal, p.httpStatus = status.Newf(code, format, args...), httpStatus
	}
	hosts := p.metadata["host"]
	if !p.seen[3] && len(hosts) > 0 { // without :authority, host takes its place
		p.metadata[":authority"] = hosts
	}
	delete(p.metadata, "host")
	switch {
	case len(hosts) > 1:
		refuse(http.StatusBadRequest, codes.Internal, "num values of :authority: %d, num values of host: %d, both must only have 1 value as per HTTP/2 spec",
			len(p.metadata[":authority"]), len(hosts))
	case !p.isGRPC:
		refuse(http.StatusUnsupportedMediaType, codes.InvalidArgument, "invalid gRPC request content-type %q", p.requestType)
	case p.unreadable != nil:
		refuse(http.StatusBadRequest, codes.Internal, "%v", p.unreadable)
	case len(p.metadata[":authority"]) == 0:
		refuse(http.StatusBadRequest, codes.Internal, "no host or :authority header present")
	case p.pseudo[0] != http.MethodPost:
		refuse(http.StatusMethodNotAllowed, codes.Internal, "Received a HEADERS frame with :method %q which should be POST", p.pseudo[0])
	case p.encoding != "":
		if p.compressor = encoding.GetCompressor(p.encoding); p.compressor == nil {
			refuse(http.StatusOK, codes.Unimplemented, "grpc: Decompressor is not installed for grpc-encoding %q", p.encoding)
		}
	}
}

// validName reports whether name is a valid header name in HTTP/2, which has no capital letters (section 8.2.1).
func validName(name string) bool {
	return httpguts.ValidHeaderFieldName(name) && name == strings.ToLower(name)
}

const contentType = "application/grpc"

// subtypeOf returns the rest of a content type after application/grpc, and false for other types.
func subtypeOf(content string) (string, bool) {
	rest, ok := strings.CutPrefix(content, contentType)
	if !ok || rest == "" {
		return "", ok
	}
	return rest[1:], rest[0] == '+' || rest[0] == ';'
}

const binarySuffix = "-bin"

// readMetadata returns the value of a header as metadata. It decodes binary values.
func readMetadata(name, value string) (string, error) {
	if !strings.HasSuffix(name, binarySuffix) {
		return value, nil
	}
	coding := base64.RawStdEncoding
	if len(value)%4 == 0 { // the base64 may be padded or not
		coding = base64.StdEncoding
	}
	b, err := coding.DecodeString(value)
	return string(b), err
}

// parseTimeout parses a grpc-timeout, which has at most eight digits and a unit.
func parseTimeout(s string) (time.Duration, error) {
	if len(s) < 2 || len(s) > 9 {
		return 0, fmt.Errorf("malformed grpc-timeout: %q must be 1 to 8 digits and a unit", s)
	}
	i := strings.IndexByte("HMSmun", s[len(s)-1])
	if i < 0 {
		return 0, fmt.Errorf("malformed grpc-timeout: %q has an unknown unit", s)
	}
	unit := [...]time.Duration{time.Hour, time.Minute, time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}[i]
	n, err := strconv.ParseUint(s[:len(s)-1], 10, 32)
	switch {
	case err != nil:
		return 0, fmt.Errorf("malformed grpc-timeout: %q is not a number", s)
	case time.Duration(n) > math.MaxInt64/unit:
		return math.MaxInt64, nil
	}
	return time.Duration(n) * unit, nil
}
