package e2e

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/servertest"
)

// TestStrangersPage checks that a page of a foreign origin cannot use the certificate that the
// browser presents, even though --cors=* allows its requests.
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

// Behind a load balancer's name, a program's WebSocket works with the defaults. A page under that name is refused,
// because it may have made the name lead to the member.
func TestWebSocketBehindLoadBalancer(t *testing.T) {
	t.Parallel()
	endpoint := membertest.StartOnDisk(t, settings()).ClientEndpoints()[0]
	const browser = "Mozilla/5.0 (X11; Linux x86_64)"
	for _, c := range []struct {
		origin, agent string
		accepted      bool
	}{
		{"", "", true},
		{"http://lb.example:2379", "", true},
		{"https://lb.example:2379", "Python/3.11", true}, // the load balancer ends TLS
		{"http://lb.example:2379", browser, false},
		{"http://other.example", browser, false},
	} {
		header := http.Header{"User-Agent": {c.agent}}
		if c.origin != "" {
			header.Set("Origin", c.origin)
		}
		options := &websocket.DialOptions{Host: "lb.example:2379", HTTPHeader: header}
		socket, _, err := websocket.Dial(within(t), endpoint+"/v3/watch", options)
		if err == nil {
			_ = socket.CloseNow()
		}
		if (err == nil) != c.accepted {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// No page that needs no login shows the command line.
func TestCommandLineIsNotServed(t *testing.T) {
	t.Parallel()
	endpoint := servertest.Start(t, "--enable-pprof", "--initial-cluster-token=hidden-token").Endpoint()
	for path, part := range map[string]string{"/debug/vars": `"memstats":{`, "/debug/pprof/cmdline": ""} {
		response, err := http.Get(endpoint + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil || strings.Contains(string(body), "hidden-token") || !strings.Contains(string(body), part) {
			t.Errorf("%s: %v, %.300s", path, err, body)
		}
	}
}
