package e2e

import (
	"net/http"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/servertest"
)

// TestStrangersPage checks that a page of a foreign origin cannot use the certificate that the
// browser presents, even though --cors=* allows its requests. This is the default under the name
// etcd.
func TestStrangersPage(t *testing.T) {
	t.Parallel()
	w := newTLSFixture(t)
	c := w.settings("https")
	c.ClientCertAuth, c.TrustedCAFile, c.CORS = true, w.caFile, []string{"*"}
	endpoint := start(t, c, daemon.Options{}).ClientEndpoints()[0]
	operator := w.ca.Client(w.ca.Issue(servertest.Leaf{Name: "root"}))
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, TLS: operator, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.UserAdd(within(t), "root", "r"); err != nil {
		t.Fatal(err)
	}
	if _, err := client.UserGrantRole(within(t), "root", "root"); err != nil {
		t.Fatal(err)
	}
	if _, err := client.AuthEnable(within(t)); err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: operator, DisableKeepAlives: true}}
	for origin, want := range map[string]bool{"": true, endpoint: true, "https://stranger.example": false} {
		r, err := http.NewRequestWithContext(within(t), http.MethodPost, endpoint+"/v3/kv/put", strings.NewReader(`{"key": "YQ==", "value": "MQ=="}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "text/plain") // browsers send this type without a preflight request
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		a, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = a.Body.Close()
		if (a.StatusCode == http.StatusOK) != want {
			t.Errorf("a page from %q writes as root: %s", origin, a.Status)
		}
	}
}
