package e2e

import (
	"strings"
	"testing"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/servertest"
)

// TestTLSRefusal checks that a command that cannot agree with a member about TLS fails at once and
// names the missing setting.
func TestTLSRefusal(t *testing.T) {
	t.Parallel()
	w := newTLSFixture(t)
	mutual := w.settings("https")
	mutual.ClientCertAuth, mutual.TrustedCAFile = true, w.caFile
	secure := strings.TrimPrefix(start(t, mutual, daemon.Options{}).ClientEndpoints()[0], "https://")
	plain := strings.TrimPrefix(startServer(t).Endpoint(), "http://")
	other := newTLSFixture(t)
	other.cert, other.key = w.ca.Issue(servertest.Leaf{Name: "other", Hosts: []string{"other.example"}}).Write(t, other.dir, "other")
	misnamed := strings.Replace(start(t, other.settings("https"), daemon.Options{}).ClientEndpoints()[0], "127.0.0.1", "localhost", 1)
	cert, key := w.ca.Issue(servertest.Leaf{Name: "client"}).Write(t, w.dir, "client")

	get := func(flags ...string) servertest.Result {
		return run(t, append([]string{"get", "key", "--command-timeout=1m"}, flags...)...)
	}
	mustPrint(t, get("--endpoints="+secure), 1, secure+" uses TLS, but", "https://"+secure, "--cacert")
	mustPrint(t, get("--endpoints=http://"+secure), 1, "uses TLS, but")
	mustPrint(t, get("--endpoints=https://"+plain), 1, "does not use TLS", "http://"+plain)
	mustPrint(t, get("--endpoints=https://"+secure), 1, "not trusted", "--cacert")
	mustPrint(t, get("--endpoints=https://"+secure, "--cacert="+w.caFile), 1, "certificate", "--cert and --key")
	mustPrint(t, get("--endpoints="+misnamed, "--cacert="+w.caFile), 1, "is not for localhost", "other.example")
	mustPrint(t, get("--endpoints=https://"+secure, "--cacert="+w.caFile, "--cert="+cert, "--key="+key), 0)
	// One endpoint that answers is enough.
	mustPrint(t, get("--endpoints="+secure+","+plain), 0)
}
