package client

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/servertest"
)

// TestSlowAnswer: an answer that is arriving when the time limit expires is distinguished from a
// member that does not answer.
func TestSlowAnswer(t *testing.T) {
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
	if o.code != cmdline.ExitFailed || !strings.Contains(o.stderr, "1.4 MB are on their way, of which 500 kB came within 1s. Use --command-timeout=10s, or read in pages") {
		t.Errorf("code %d, %q", o.code, o.stderr)
	}
	if o := client("", "--endpoints="+server, "get", "large"); o.code != 0 || len(o.stdout) < 1_400_000 {
		t.Errorf("without a slow network: code %d, %q", o.code, o.stderr)
	}
}

// TestHintAfterAPartOfTheAnswer: more time is advised only if the time has run out, and --limit only if the command has it.
func TestHintAfterAPartOfTheAnswer(t *testing.T) {
	c := &connector{transfer: &transferProgress{expected: 1 << 20, received: 1 << 19}}
	for err, want := range map[error]string{
		rpctypes.ErrGRPCStopped: "or try others with --endpoints.",
		status.Error(codes.Unavailable, "error reading from server: EOF"): "or try others with --endpoints.",
		status.Error(codes.DeadlineExceeded, "context deadline exceeded"): "Use --command-timeout=10s.",
	} {
		if hint := c.hint(err, []string{"a:2379"}, time.Second); !strings.HasSuffix(hint, want) {
			t.Errorf("%v: the hint is %q, want one that ends with %q", err, hint, want)
		}
	}
}
