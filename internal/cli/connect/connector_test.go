package connect

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/feature/diagnose/doctor"
)

// TestLoginHint: a login is said to need a quorum unless the doctor has found another cause, whatever its words are.
func TestLoginHint(t *testing.T) {
	for found, want := range map[*doctor.Finding]bool{
		nil: true,
		{ID: "no-leader", Sentence: "The member lacks a leader."}:               true,
		{ID: "certificate-untrusted", Sentence: "It was issued by: no leader."}: false,
	} {
		hint := new(Connector).loginHint(context.DeadlineExceeded, []string{"a:2379"}, found)
		if strings.Contains(hint, "A login needs a quorum") != want || strings.Contains(hint, "--command-timeout") {
			t.Errorf("for the finding %v the hint is %q", found, hint)
		}
	}
}

// TestReconnectsEverySecond: however long a member is away, a client keeps trying about once a second.
func TestReconnectsEverySecond(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var attempts atomic.Int64
	go func() { // outside the bubble, whose clock stands still while a goroutine waits for the network
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			attempts.Add(1)
			_ = conn.Close()
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		client, err := (&Connector{transfer: &transferProgress{}, Log: &LastError{}}).Open(l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		client.ActiveConnection().Connect()
		time.Sleep(2 * time.Minute)
	})
	if n := attempts.Load(); n < 100 {
		t.Errorf("the client has tried %d times in two minutes", n)
	}
}

func TestWithPort(t *testing.T) {
	for endpoint, want := range map[string]string{
		"10.0.0.1": "10.0.0.1:2379", "db": "db:2379", "https://db/": "https://db:2379", "::1": "[::1]:2379", "http://[::1]": "http://[::1]:2379",
		"db:1": "", "[::1]:1": "", "http://[::1]:1": "", "unix:///run/s": "", "unix:s": "", "dns:///db": "", "": "",
	} {
		if got := withPort(endpoint); got != want && (want != "" || got != endpoint) {
			t.Errorf("%q became %q", endpoint, got)
		}
	}
}
