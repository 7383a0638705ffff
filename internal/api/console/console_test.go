package console

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// TestFilesAreSmall: the pages load at once, also over a slow line.
func TestFilesAreSmall(t *testing.T) {
	whole, packed := 0, 0
	first := string(assets()["/{$}"].content)
	for path, f := range assets() {
		if strings.HasSuffix(path, ".js") && !strings.Contains(first, `"`+path+`"`) {
			t.Errorf("the first page does not name %s, so that browsers ask for it late", path)
		}
		whole += len(f.content)
		packed += len(f.gzipped())
		for _, forbidden := range []string{"innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "localStorage", "sessionStorage", "http://" + "cdn", "eval("} {
			if bytes.Contains(f.content, []byte(forbidden)) {
				t.Errorf("%s has %s", path, forbidden)
			}
		}
	}
	t.Logf("%d bytes, %d compressed", whole, packed)
	if whole > 260_000 || packed > 95_000 {
		t.Errorf("the files have %d bytes, %d compressed", whole, packed)
	}
}

// TestLocal (C2): a request counts as local only if listener, peer and host are loopback ones and
// no proxy has passed it on.
func TestLocal(t *testing.T) {
	for _, x := range []struct {
		at, from, host, header string
		want                   bool
	}{
		{"127.0.0.1:2379", "127.0.0.1:5000", "localhost:2379", "", true},
		{"[::1]:2379", "[::1]:5000", "[::1]:2379", "", true},
		{"[::ffff:127.0.0.1]:2379", "127.0.0.1:5000", "127.0.0.1:9999", "", true},
		{"192.0.2.1:2379", "127.0.0.1:5000", "localhost:2379", "", false},
		{"127.0.0.1:2379", "192.0.2.7:5000", "localhost:2379", "", false},
		{"127.0.0.1:2379", "127.0.0.1:5000", "console.example", "", false},
		{"127.0.0.1:2379", "127.0.0.1:5000", "127.0.0.1.example:2379", "", false},
		{"127.0.0.1:2379", "127.0.0.1:5000", "localhost:2379", "X-Forwarded-For", false},
		{"127.0.0.1:2379", "127.0.0.1:5000", "localhost:2379", "Forwarded", false},
		{"127.0.0.1:2379", "127.0.0.1:5000", "localhost:2379", "Via", false},
		{"", "127.0.0.1:5000", "localhost:2379", "", false},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Host, r.RemoteAddr = x.host, x.from
		if x.header != "" {
			r.Header.Set(x.header, "192.0.2.7")
		}
		if x.at != "" {
			at, err := net.ResolveTCPAddr("tcp", x.at)
			if err != nil {
				t.Fatal(err)
			}
			r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, at))
		}
		if got := isLocalRequest(r); got != x.want {
			t.Errorf("%+v: %v", x, got)
		}
	}
}

// TestSessionsEnd: a session ends when it is unused or old, and the one that is unused for longest
// makes room.
func TestSessionsEnd(t *testing.T) {
	s := sessions{byHandle: map[string]*session{}}
	now := time.Now()
	first, _ := s.add(&session{}, now)
	if s.find(first, now.Add(maxIdle-time.Second)) == nil {
		t.Error("a session ended early")
	}
	if s.find(first, now.Add(2*maxIdle+time.Second)) != nil {
		t.Error("an unused session goes on")
	}
	old, _ := s.add(&session{}, now)
	for at := now; at.Before(now.Add(maxAge)); at = at.Add(maxIdle / 2) {
		s.find(old, at)
	}
	if s.find(old, now.Add(maxAge+time.Second)) != nil {
		t.Error("a session goes on for ever")
	}
	oldest, _ := s.add(&session{}, now)
	for i := range maxSessions {
		s.add(&session{}, now.Add(time.Duration(i+1)*time.Millisecond))
	}
	if s.find(oldest, now.Add(time.Second)) != nil || len(s.byHandle) != maxSessions {
		t.Errorf("%d sessions, and the oldest is still there", len(s.byHandle))
	}
}

// TestFileName: no key makes a name that leads out of a directory or ends a header.
func TestFileName(t *testing.T) {
	for key, want := range map[string]string{
		"/config/limits.json": "limits.json", "": "value", "/": "value", "../..": "value", "a\"\r\nX: y": "aXy", ".ssh": "ssh", "\xff\x00": "value",
		strings.Repeat("x", 500): strings.Repeat("x", 100),
	} {
		if got := fileName([]byte(key)); got != want {
			t.Errorf("%q: %q, want %q", key, got, want)
		}
	}
}

// TestUnder: the range of a prefix ends where no key with it can be.
func TestUnder(t *testing.T) {
	for prefix, want := range map[string][2]string{
		"": {"\x00", "\x00"}, "a": {"a", "b"}, "a\xff": {"a\xff", "b"}, "\xff\xff": {"\xff\xff", "\x00"},
	} {
		if key, end := prefixRange([]byte(prefix)); string(key) != want[0] || string(end) != want[1] {
			t.Errorf("%q: %q to %q", prefix, key, end)
		}
	}
}
