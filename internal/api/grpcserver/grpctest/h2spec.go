package grpctest

import (
	"net"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// unasked lists cases of h2spec that do not apply to a gRPC server, each with the reason. h2spec
// sends a GET, which a gRPC server answers at once with an error, and follows RFC 7540.
var unasked = map[string]string{
	"Sends a WINDOW_UPDATE frame on half-closed (remote) stream": "it waits for DATA, which an error has not",
	"Sends a PRIORITY frame on half-closed (remote) stream":      "it waits for DATA, which an error has not",
	"closed: Sends a DATA frame after sending RST_STREAM frame":  "what was under way may be discarded (RFC 9113, section 5.1)",

	"Sends HEADERS frames that causes their advertised concurrent stream limit to be exceeded": "each call has ended before the next",

	"Sends HEADERS frame that depend on itself":  "RFC 9113 has no priorities",
	"Sends PRIORITY frame that depend on itself": "RFC 9113 has no priorities",

	"Sends a WINDOW_UPDATE frame with a flow control window increment of 0 on a stream":                                                    "the call has ended before",
	"Sends multiple WINDOW_UPDATE frames increasing the flow control window to above 2^31-1 on a stream":                                   "the call has ended before",
	`Sends a HEADERS frame with the "content-length" header field which does not equal the DATA frame payload length`:                      "the call has ended before",
	`Sends a HEADERS frame with the "content-length" header field which does not equal the sum of the multiple DATA frames payload length`: "the call has ended before",
}

// missed finds the failed cases in the output of h2spec.
var missed = regexp.MustCompile(`(?m)^\s*× \d+: (.*)$`)

// h2spec runs the public conformance tool h2spec, if it is installed.
func (s Subject) h2spec(t *testing.T) {
	if s.Reference {
		t.Skip("by design: h2spec waits for GOAWAY frames that this server does not send")
	}
	tool, err := exec.LookPath("h2spec")
	if err != nil {
		t.Skip("this needs h2spec (go install github.com/summerwind/h2spec/cmd/h2spec@latest)")
	}
	server := s.start(t, Settings{})
	host, port, _ := net.SplitHostPort(server.address)
	output, err := exec.CommandContext(t.Context(), tool, "-h", host, "-p", port, "-o", "3").CombinedOutput()
	_, failures, _ := strings.Cut(string(output), "Failures:")
	if err == nil && failures == "" || !strings.Contains(string(output), " passed, ") {
		t.Fatalf("h2spec says nothing of its failures: %v\n%s", err, output)
	}
	for _, m := range missed.FindAllStringSubmatch(failures, -1) {
		if unasked[m[1]] == "" {
			t.Errorf("h2spec: %s", m[1])
		}
	}
	if t.Failed() {
		t.Log(failures)
	}
}
