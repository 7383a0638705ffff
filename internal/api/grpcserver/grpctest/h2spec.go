package grpctest

import (
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"testing"
)

// h2specSections are all sections of h2spec except http2/5.3. Its two cases check the priorities of RFC 7540,
// which RFC 9113 has dropped.
var h2specSections = []string{"generic", "hpack", "http2/3", "http2/4", "http2/5.1", "http2/5.4", "http2/5.5", "http2/6", "http2/7", "http2/8"}

// h2spec runs the public conformance tool h2spec, if it is installed. It sends plain HTTP requests, and needs
// responses with a body.
func (s Subject) h2spec(t *testing.T) {
	if s.Reference {
		t.Skip("by design: h2spec waits for GOAWAY frames that this server does not send")
	}
	tool, err := exec.LookPath("h2spec")
	if err != nil {
		t.Skip("it needs h2spec: go install -C test/h2spec tool")
	}
	server := s.start(t, Settings{MaxStreams: 100, HTTPHandler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "a page of text")
	})})
	host, port, _ := net.SplitHostPort(server.address)
	output, err := exec.CommandContext(t.Context(), tool, append([]string{"--host", host, "--port", port, "--timeout=60"}, h2specSections...)...).CombinedOutput()
	if text := string(output); err != nil || !strings.Contains(text, "143 tests, 143 passed") {
		t.Errorf("h2spec has not passed all cases: %v\n%s", err, text[max(strings.Index(text, "Failures:"), 0):])
	}
}
