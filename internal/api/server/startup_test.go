package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/lib/listener"
	"holdfast/internal/testkit/servertest"
)

// An Early and then another server serve clients with and without TLS on one port. No client is
// refused or disconnected during the handover. A start that is stuck is reported as not alive.
func TestEarly(t *testing.T) {
	authority := servertest.NewAuthority(t)
	pair := authority.Issue(servertest.Leaf{Hosts: []string{"127.0.0.1"}})
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	var stuck atomic.Bool
	e := NewStartupServer(StartupOptions{
		Logger: zap.NewNop(), Gatherer: prometheus.NewRegistry(),
		Awaited: func() string { return "the others" },
		Stuck: func() error {
			if stuck.Load() {
				return errors.New("no progress for")
			}
			return nil
		},
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	later := e.Serve(l, &tls.Config{Certificates: []tls.Certificate{cert}}, true)
	defer later.Close()
	client := http.Client{Transport: &http.Transport{TLSClientConfig: authority.Client()}, Timeout: 20 * time.Second}
	defer client.CloseIdleConnections()
	ask := func(scheme, path string) (int, string) {
		r, err := client.Get(scheme + "://" + l.Addr().String() + path)
		if err != nil {
			t.Error(err)
			return 0, ""
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		return r.StatusCode, string(body)
	}
	for _, scheme := range []string{"http", "https"} {
		for path, want := range map[string]string{"/livez": "200 ok\n", "/livez?verbose": "200 [+]starting: the others\nok\n",
			"/readyz": "503 [-]started failed: the others\n\n", "/health": `503 {"health":"false","reason":"STARTING: the others"}`} {
			code, body := ask(scheme, path)
			if got := fmt.Sprint(code, " ", body); got != want {
				t.Errorf("%s %s: %q, not %q", scheme, path, got, want)
			}
		}
	}
	stuck.Store(true)
	if code, body := ask("http", "/livez"); code != http.StatusServiceUnavailable || !strings.Contains(body, "no progress for") {
		t.Errorf("stuck: %d %q", code, body)
	}

	// Clients keep sending requests until the second server has answered them.
	done := make(chan bool)
	for _, scheme := range []string{"http", "https"} {
		go func() {
			seen := false
			for deadline := time.Now().Add(20 * time.Second); !seen && !t.Failed() && time.Now().Before(deadline); {
				_, body := ask(scheme, "/readyz")
				seen = body == "second"
			}
			done <- seen
		}()
	}
	second := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "second") })}
	defer second.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	e.End(ctx)
	port := listener.New(later, listener.Options{Log: zap.NewNop(), TLS: &tls.Config{Certificates: []tls.Certificate{cert}}, Plain: true})
	defer port.Close()
	go func() { _ = port.Run() }()
	go func() { _ = second.Serve(port.HTTP1()) }()
	for range 2 {
		if !<-done {
			t.Error("the second server never answered")
		}
	}
}
