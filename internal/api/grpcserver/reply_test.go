package grpcserver

import (
	"strings"
	"testing"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Headers of answers decode correctly for any size of the client's table, and a long message is cut
// to the length that the client accepts.
func TestEncoder(t *testing.T) {
	for _, size := range []uint32{defaultTable, 1 << 20, uint32(indexedFieldsBytes), uint32(indexedFieldsBytes) - 1, 0} {
		e := headerEncoder{size: defaultTable, maxListSize: 1000}
		decoder := hpack.NewDecoder(max(size, defaultTable), nil)
		for i := range 4 {
			if i == 2 {
				e.limit(size)
				decoder.SetAllowedMaxDynamicTableSize(size)
			}
			b := e.begin(nil, 1, false)[frameHeaderBytes:]
			b = e.appendContentType(append(b, status200), contentType)
			b = e.appendContentType(b, contentType+"+proto")
			b = e.appendOK(b)
			b = e.appendStatus(b, status.New(codes.Internal, strings.Repeat("ä", 1000)))
			fields, err := decoder.DecodeFull(b)
			if err != nil {
				t.Fatalf("a table of %d, block %d: %v", size, i, err)
			}
			want := []string{"200", contentType, contentType + "+proto", "0", "13", strings.Repeat("%C3%A4", 81)}
			for i, f := range fields {
				if f.Value != want[i] {
					t.Errorf("a table of %d: %s is %q, not %q", size, f.Name, f.Value, want[i])
				}
			}
		}
	}
}

// A message that is cut ends with a whole character, whatever the limit is.
func TestEscaped(t *testing.T) {
	for most, want := range []string{"", "a", "a", "a", "a", "a", "a", "a%C3%A4", "a%C3%A4b", "a%C3%A4b", "a%C3%A4b", "a%C3%A4b%25", "a%C3%A4b%25"} {
		if got := escaped("aäb%", most); got != want {
			t.Errorf("with %d bytes it is %q, not %q", most, got, want)
		}
	}
}
