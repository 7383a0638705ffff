package e2e

import (
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestVerifyThroughProxy compares with a cluster behind a gRPC proxy, whose list of members has no header.
func TestVerifyThroughProxy(t *testing.T) {
	t.Parallel()
	a, b, proxy := servertest.Start(t), servertest.Start(t), servertest.FreeAddress(t)
	servertest.StartProgram(t, command(t, servertest.Binary(t), nil, "grpc-proxy", "start", "--listen-addr="+proxy, "--endpoints="+b.Endpoint()))
	for _, endpoint := range []string{a.Endpoint(), proxy} {
		if _, err := client(t, endpoint).Put(servertest.Within(t), "key", endpoint); err != nil {
			t.Fatal(err)
		}
	}
	if r := servertest.Run(t, "", "verify", "--endpoints="+a.Endpoint(), "--against="+proxy); r.Code != 1 || !strings.Contains(r.Stdout+r.Stderr, "do not hold the same") {
		t.Errorf("verify says %+v", r)
	}

	// A cluster always equals itself, so that comparison must not succeed.
	for _, sides := range [][2]string{{b.Endpoint(), proxy}, {proxy, b.Endpoint()}} {
		r := servertest.Run(t, "", "verify", "--endpoints="+sides[0], "--against="+sides[1])
		if r.Code != 128 || !strings.Contains(r.Stderr, "may reach the same cluster through a proxy") {
			t.Errorf("verify of %v says %+v", sides, r)
		}
	}
}
