package client

import (
	"io"
	"net"
	"strings"
	"testing"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/servertest"
)

// TestSlowAnswerIntegration: an answer that is arriving when the time limit expires is distinguished from a
// member that does not answer. It runs alone, because the beginning must arrive within a second.
func TestSlowAnswerIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	server := strings.TrimPrefix(servertest.Start(t).Endpoint(), "http://")
	if o := client(strings.Repeat("x", 1_400_000), "--endpoints="+server, "put", "large"); o.code != 0 {
		t.Fatalf("%d, %s", o.code, o.stderr)
	}
	// The proxy forwards only the beginning of the member's answer.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			here, err := l.Accept()
			if err != nil {
				return
			}
			there, err := net.Dial("tcp", server)
			if err != nil {
				return
			}
			t.Cleanup(func() { _, _ = here.Close(), there.Close() })
			go func() { _, _ = io.Copy(there, here) }()
			go func() { _, _ = io.CopyN(here, there, 500_000) }()
		}
	}()
	o := client("", "--endpoints="+l.Addr().String(), "--command-timeout=1s", "get", "large")
	if o.code != cmdline.ExitFailed || !strings.Contains(o.stderr, "1.4 MB, of which 500 kB arrived within 1s. Use --command-timeout=10s, or read in pages") {
		t.Errorf("code %d, %q", o.code, o.stderr)
	}
	if o := client("", "--endpoints="+server, "get", "large"); o.code != 0 || len(o.stdout) < 1_400_000 {
		t.Errorf("without a slow network: code %d, %q", o.code, o.stderr)
	}
}
