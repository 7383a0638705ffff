package admin

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// net/http's transport reads a request's body once more after it has sent it. A quick member has answered by then.
func TestConsoleProxyKeepsBodyOpen(t *testing.T) {
	const request = `{"prefix":""}`
	responding := make(chan struct{})
	proxy := newConsoleProxy(roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if _, err := io.ReadFull(r.Body, make([]byte, len(request))); err != nil {
			return nil, err
		}
		stream, member := io.Pipe()
		go func() {
			_, firstErr := io.WriteString(member, "first ")
			<-responding
			_, lateErr := io.Copy(io.Discard, r.Body)
			_, lastErr := io.WriteString(member, "last")
			member.CloseWithError(errors.Join(firstErr, lateErr, lastErr))
		}()
		return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: stream}, nil
	}), "member:2379")
	server := httptest.NewServer(proxy)
	defer server.Close()

	r, err := http.NewRequestWithContext(servertest.Within(t), http.MethodPost,
		server.URL+"/console/v3/browse/level", strings.NewReader(request))
	if err != nil {
		t.Fatal(err)
	}
	r.Host = proxy.host
	r.AddCookie(&http.Cookie{Name: proxyCookie, Value: proxy.cookie})
	response, err := server.Client().Do(r)
	close(responding)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, err := io.ReadAll(response.Body); err != nil || string(text) != "first last" {
		t.Errorf("the response is %q, %v", text, err)
	}
}
