package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/config"
)

// An HTTP/2 connection can carry as many requests at a time as there may be connections. The next
// request is refused.
func TestRequestsAreBounded(t *testing.T) {
	s := serveTLS(t, Options{Settings: config.Config{MaxConnections: 8}}, false, false)
	began, end := make(chan struct{}), make(chan struct{})
	s.server.Ports.API.Handle("/waits", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		began <- struct{}{}
		<-end
	}))
	browser := &http.Transport{TLSClientConfig: s.ca.Client(), ForceAttemptHTTP2: true}
	defer browser.CloseIdleConnections()
	ask := func(path string) (int, string) {
		a, err := browser.RoundTrip(httptest.NewRequest(http.MethodGet, "https://"+s.address+path, nil))
		if err != nil {
			t.Error(err)
			return 0, ""
		}
		defer a.Body.Close()
		b, _ := io.ReadAll(a.Body)
		return a.StatusCode, string(b)
	}
	answers := make(chan int)
	for range 6 {
		go func() {
			code, _ := ask("/waits")
			answers <- code
		}()
		<-began
	}
	if code, text := ask("/version"); code != http.StatusServiceUnavailable || !strings.Contains(text, "too many open HTTP requests from this address") {
		t.Errorf("the seventh: %d %s", code, text)
	}
	close(end)
	for range 6 {
		if code := <-answers; code != http.StatusOK {
			t.Errorf("one that waited: %d", code)
		}
	}
	if code, text := ask("/version"); code != http.StatusOK {
		t.Errorf("afterwards: %d %s", code, text)
	}
}

// gRPC and HTTP/1 share one port.
func TestOnePort(t *testing.T) {
	_, address := serve(t, newFakeNode(t), Options{})
	if _, err := pb.NewKVClient(dial(t, address)).Put(timeout(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
		t.Error(err)
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if want := `{"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"}`; string(body) != want {
		t.Errorf("/version is %s, want %s", body, want)
	}
}
