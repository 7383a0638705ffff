package grpcserver

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// overHTTP2 returns a client that speaks only HTTP/2, over one connection.
func overHTTP2(t testing.TB) *http.Client {
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: 20 * time.Second}
}

// pagesOf serves gRPC and the handler h.
func pagesOf(t testing.TB, h http.HandlerFunc) (w *world, address string) {
	w = newWorld(t, Options{HTTPHandler: h}, map[string]func(context.Context, []byte) ([]byte, error){
		"Echo": func(_ context.Context, request []byte) ([]byte, error) { return request, nil },
	}, nil)
	return w, "http://" + w.listen.Addr().String()
}

// pageCases are handlers that use the features of http.ResponseWriter, with a request for each.
var pageCases = []struct {
	name    string
	method  string
	body    string
	headers []string
	handler http.HandlerFunc
}{
	{"nothing", "GET", "", nil, func(http.ResponseWriter, *http.Request) {}},
	{"small", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }},
	{"json", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header()["X-Two"] = []string{"a", "b"}
		w.WriteHeader(http.StatusTeapot)
		fmt.Fprint(w, "{}")
		w.WriteHeader(http.StatusOK)
		w.Header().Set("X-Late", "1")
	}},
	{"head", "HEAD", "", nil, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }},
	{"head of a length", "HEAD", "", nil, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "12345") }},
	{"no content", "POST", "x", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
		if _, err := w.Write([]byte("x")); !errors.Is(err, http.ErrBodyNotAllowed) {
			panic(http.ErrAbortHandler)
		}
	}},
	{"not modified", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotModified) }},
	{"large", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		for i := range 300 {
			w.Write(bytes.Repeat([]byte{byte(i)}, 7001))
		}
	}},
	{"one large piece", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 3<<20)) }},
	{"a length", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "3")
		io.WriteString(w, "abc")
	}},
	{"flushed", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "a")
		w.(http.Flusher).Flush()
		fmt.Fprint(w, "b")
	}},
	{"trailers", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", "X-Sum, X-Unused")
		fmt.Fprint(w, "a")
		w.Header().Set("X-Sum", "1")
		w.Header().Set(http.TrailerPrefix+"X-Unannounced", "2")
	}},
	{"trailers without a body", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(http.TrailerPrefix+"X-Sum", "1")
	}},
	{"headers of HTTP/1 and broken ones", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Transfer-Encoding", "chunked")
		w.Header().Set("X-Broken", "a\r\nX-Injected: 1")
		w.Header().Set("X Broken", "a")
		fmt.Fprint(w, "a")
	}},
	{"echo", "POST", strings.Repeat("0123456789", 50_000), []string{"X-A", "1"}, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		fmt.Fprintln(w, r.Method, r.URL, r.RequestURI, r.Proto, r.ProtoMajor, r.ContentLength, r.Header, len(b), err, r.TLS == nil)
	}},
	{"cookies", "GET", "", []string{"Cookie", "a=1", "Cookie", "b=2"}, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, r.Header["Cookie"], r.ContentLength)
	}},
	{"a body that is not read", "POST", strings.Repeat("x", 1000), nil, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "no", http.StatusForbidden)
	}},
	{"continue", "POST", "body", []string{"Expect", "100-continue"}, func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %q", b, r.Header.Get("Expect"))
	}},
	{"early hints", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Link", "</a.css>")
		w.WriteHeader(http.StatusEarlyHints)
		fmt.Fprint(w, "a")
	}},
	{"aborted", "GET", "", nil, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
	{"too short", "GET", "", nil, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "10")
		fmt.Fprint(w, "a")
	}},
}

// seen is an answer as the client sees it.
type seen struct {
	Failed  bool
	Status  int
	Proto   string
	Header  http.Header
	Length  int64
	Body    string
	Trailer http.Header
	Hints   []string
}

func ask(t *testing.T, c *http.Client, to, method, body string, headers []string) (s seen) {
	t.Helper()
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
		s.Hints = append(s.Hints, fmt.Sprint(code, h))
		return nil
	}})
	r, err := http.NewRequestWithContext(ctx, method, to, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	a, err := c.Do(r)
	if err != nil {
		return seen{Failed: true}
	}
	defer a.Body.Close()
	b, err := io.ReadAll(a.Body)
	if err != nil {
		return seen{Failed: true}
	}
	if a.Header.Get("Date") == "" {
		t.Error("no date")
	}
	a.Header.Del("Date")
	return seen{false, a.StatusCode, a.Proto, a.Header, a.ContentLength, string(b), a.Trailer, s.Hints}
}

// TestPagesAreThoseOfNetHTTP sends the same requests to net/http's HTTP/2 server and to this one,
// and compares the answers.
func TestPagesAreThoseOfNetHTTP(t *testing.T) {
	handler := func(w http.ResponseWriter, r *http.Request) {
		for _, c := range pageCases {
			if c.name == r.URL.Query().Get("case") {
				c.handler(w, r)
			}
		}
	}
	_, ours := pagesOf(t, handler)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	reference := &http.Server{Handler: http.HandlerFunc(handler), Protocols: new(http.Protocols), ErrorLog: nil}
	reference.Protocols.SetUnencryptedHTTP2(true)
	go reference.Serve(l)
	defer reference.Close()
	client := overHTTP2(t)
	for _, c := range pageCases {
		query := "/x?case=" + strings.ReplaceAll(c.name, " ", "+")
		got := ask(t, client, ours+query, c.method, c.body, c.headers)
		want := ask(t, client, "http://"+l.Addr().String()+query, c.method, c.body, c.headers)
		if !reflect.DeepEqual(got, want) {
			got.Body, want.Body = got.Body[:min(len(got.Body), 500)], want.Body[:min(len(want.Body), 500)]
			t.Errorf("%s:\n got %+v\nwant %+v", c.name, got, want)
		}
	}
}

// TestPagesBesideCalls: calls and pages share a connection, and both sides of a plain HTTP request can send at
// the same time.
func TestPagesBesideCalls(t *testing.T) {
	var connections atomic.Int32
	w, address := pagesOf(t, func(w http.ResponseWriter, r *http.Request) {
		lines := bufio.NewScanner(r.Body)
		for lines.Scan() {
			fmt.Fprintln(w, strings.ToUpper(lines.Text()))
			w.(http.Flusher).Flush()
		}
	})
	client := overHTTP2(t)
	transport := client.Transport.(*http.Transport)
	transport.MaxConnsPerHost = 1 // otherwise it may open a second one too early
	transport.DialContext = func(ctx context.Context, network, to string) (net.Conn, error) {
		connections.Add(1)
		return new(net.Dialer).DialContext(ctx, network, to)
	}
	body, say := io.Pipe()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, address+"/", body)
	if err != nil {
		t.Fatal(err)
	}
	go io.WriteString(say, "one\n")
	a, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	answers := bufio.NewReader(a.Body)
	for _, word := range []string{"one", "two", "three"} {
		if word != "one" {
			go io.WriteString(say, word+"\n")
		}
		if got, err := answers.ReadString('\n'); got != strings.ToUpper(word)+"\n" {
			t.Fatalf("%q, %v", got, err)
		}
		// A gRPC call as bytes: the flag, the length and the message.
		call, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, address+"/test.Service/Echo", strings.NewReader("\x00\x00\x00\x00\x02hi"))
		call.Header.Set("Content-Type", "application/grpc")
		call.Header.Set("Te", "trailers")
		answer, err := client.Do(call)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(answer.Body)
		_ = answer.Body.Close()
		if string(b) != "\x00\x00\x00\x00\x02hi" || answer.Trailer.Get("Grpc-Status") != "0" {
			t.Errorf("a call answers %q, %v", b, answer.Trailer)
		}
	}
	_ = say.Close()
	if rest, err := io.ReadAll(answers); len(rest) > 0 || err != nil {
		t.Errorf("the end is %q, %v", rest, err)
	}
	if n := connections.Load(); n != 1 {
		t.Errorf("%d connections", n)
	}
	if _, err := w.call(t.Context(), "Echo", []byte("x")); err != nil {
		t.Error(err)
	}
}

// TestPageIsGivenUp: a handler learns that its client has gone while it reads, writes or waits.
func TestPageIsGivenUp(t *testing.T) {
	ended := make(chan error, 1)
	began := make(chan struct{}, 1)
	_, address := pagesOf(t, func(w http.ResponseWriter, r *http.Request) {
		began <- struct{}{}
		var err error
		switch r.URL.Path {
		case "/reads":
			_, err = io.Copy(io.Discard, r.Body)
		case "/writes":
			for err == nil {
				_, err = w.Write(make([]byte, 100_000))
			}
		case "/waits":
			<-r.Context().Done()
			err = context.Cause(r.Context())
		}
		ended <- err
	})
	client := overHTTP2(t)
	for _, path := range []string{"/reads", "/writes", "/waits"} {
		ctx, cancel := context.WithCancel(t.Context())
		body, say := io.Pipe()
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, address+path, body)
		go func() {
			if a, err := client.Do(r); err == nil {
				<-ctx.Done() // the client reads nothing
				_ = a.Body.Close()
			}
		}()
		<-began
		cancel()
		if err := <-ended; err == nil {
			t.Errorf("%s ended well", path)
		}
		_ = say.Close()
	}
}

// TestPageDeadlines: a plain HTTP request that is read or written too slowly ends at its deadline, and the
// connection goes on.
func TestPageDeadlines(t *testing.T) {
	ended := make(chan error, 1)
	_, address := pagesOf(t, func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		var err error
		switch r.URL.Path {
		case "/reads":
			err = control.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
			if err == nil {
				_, err = r.Body.Read(make([]byte, 1))
			}
		case "/writes":
			err = control.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
			for err == nil {
				_, err = w.Write(make([]byte, 100_000))
			}
		default:
			return
		}
		ended <- err
	})
	client := overHTTP2(t)
	for _, path := range []string{"/reads", "/writes"} {
		body, say := io.Pipe()
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, address+path, body)
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			if a, err := client.Do(r); err == nil {
				defer a.Body.Close()
				<-t.Context().Done()
			}
		}()
		var late net.Error
		if err := <-ended; !errors.As(err, &late) || !late.Timeout() || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s ended with %v", path, err)
		}
		_ = say.Close()
		if got := ask(t, client, address+"/", "GET", "", nil); got.Status != http.StatusOK {
			t.Errorf("after %s: %+v", path, got)
		}
	}
}

// TestPageHoldsLittle: P1, and bodies of any size pass in both directions.
func TestPageHoldsLittle(t *testing.T) {
	var held atomic.Int64
	var w *world
	let := make(chan struct{})
	began := make(chan struct{})
	w, address := pagesOf(t, func(rw http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/held" {
			close(began)
			<-let
		}
		_, _ = io.Copy(rw, r.Body)
	})
	sent := make([]byte, 5<<20)
	_, _ = rand.Read(sent)
	client := overHTTP2(t)
	answered := make(chan seen, 1)
	go func() { answered <- ask(t, client, address+"/held", "POST", string(sent), nil) }()
	<-began
	// The client sends one window of data, and then waits.
	for last := int64(-1); last < callWindow-maxFrameBytes; last = held.Load() {
		w.server.mu.Lock()
		for c := range w.server.mu.connections {
			held.Store(c.buffered.Load())
		}
		w.server.mu.Unlock()
		time.Sleep(time.Millisecond)
	}
	if n := held.Load(); n > callWindow {
		t.Errorf("%d bytes of a request are held", n)
	}
	close(let)
	if got := <-answered; got.Body != string(sent) {
		t.Errorf("%d bytes came back of %d: %+v", len(got.Body), len(sent), got.Status)
	}
}

// TestRestingConnection: a connection that has carried a plain HTTP request gets a GOAWAY after idleTimeout
// without a request. A connection that carries only calls stays.
func TestRestingConnection(t *testing.T) {
	for _, page := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ask := make(chan struct{})
			s := New(Options{Codec: plainCodec{}, KeepAlive: KeepAlive{Interval: 1 << 62}, HTTPHandler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-ask })})
			s.HandleDirect("/test.Service/Direct", func(c *Call) bool { c.Answer(c.Request()); return true })
			ours, theirs := net.Pipe()
			c := newConnection(s, theirs)
			go c.serve()
			var left atomic.Bool
			go func() {
				frames := http2.NewFramer(io.Discard, ours)
				for f, err := frames.ReadFrame(); err == nil; f, err = frames.ReadFrame() {
					if _, ok := f.(*http2.GoAwayFrame); ok {
						left.Store(true)
					}
				}
			}()
			say := newClient()
			if _, err := io.WriteString(ours, http2.ClientPreface); err != nil {
				t.Fatal(err)
			}
			if page {
				say.ask(1, "GET", "/", true)
			} else {
				say.open(1, "Direct", false).say(1, true, "a")
			}
			if _, err := say.WriteTo(ours); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * idleTimeout)
			synctest.Wait()
			if left.Load() {
				t.Error("it leaves under way")
			}
			close(ask)
			time.Sleep(idleTimeout + time.Second)
			synctest.Wait()
			if left.Load() != page {
				t.Errorf("with a page %v: it leaves %v", page, left.Load())
			}
			_ = ours.Close()
			time.Sleep(time.Minute)
			s.Stop()
		})
	}
}

// TestRefusalBehindProxy: the status of a call that came through a proxy is in trailers, even
// without a message before them.
func TestRefusalBehindProxy(t *testing.T) {
	_, address := pagesOf(t, func(http.ResponseWriter, *http.Request) {})
	for _, from := range []string{"", "192.0.2.1"} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, address+"/test.Service/None", strings.NewReader("\x00\x00\x00\x00\x00"))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/grpc")
		if from != "" {
			r.Header.Set("X-Forwarded-For", from)
		}
		a, err := overHTTP2(t).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, a.Body)
		_ = a.Body.Close()
		headers, trailers := a.Header.Get("Grpc-Status"), a.Trailer.Get("Grpc-Status")
		if from == "" && headers != "12" || from != "" && (headers != "" || trailers != "12") {
			t.Errorf("passed on for %q: the status is %q in the headers and %q in the trailers", from, headers, trailers)
		}
	}
}
