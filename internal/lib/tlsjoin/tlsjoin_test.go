package tlsjoin

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"testing"
)

// socket counts writes, and takes only room bytes.
type socket struct {
	net.Conn
	writes, room int
	entered      chan struct{} // gets a token when a write begins
}

var errFull = errors.New("the socket takes no more")

func (s *socket) Write(b []byte) (int, error) {
	s.writes++
	select {
	case s.entered <- struct{}{}:
	default:
	}
	n, err := s.Conn.Write(b[:min(len(b), s.room)])
	if s.room -= n; err == nil && n < len(b) {
		err = errFull
	}
	return n, err
}

// connect returns both ends of a TLS connection without any buffer between them, and the socket below the first.
func connect(t *testing.T) (sender, receiver *tls.Conn, s *socket) {
	issuer := httptest.NewTLSServer(nil)
	defer issuer.Close()
	near, far := net.Pipe()
	t.Cleanup(func() { _ = near.Close() })
	s = &socket{Conn: near, room: 1 << 40}
	sender = tls.Client(&Conn{Conn: s}, &tls.Config{InsecureSkipVerify: true})
	receiver = tls.Server(far, &tls.Config{Certificates: issuer.TLS.Certificates, SessionTicketsDisabled: true})
	done := make(chan error, 1)
	go func() { done <- receiver.Handshake() }()
	if err := errors.Join(sender.Handshake(), <-done); err != nil {
		t.Fatal(err)
	}
	return sender, receiver, s
}

func readAll(conn net.Conn) <-chan []byte {
	got := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(conn)
		got <- b
	}()
	return got
}

func randomBytes(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// All data has arrived when Write returns. Once crypto/tls uses full records, a write takes one call for each joinBytes.
func TestWrite(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	sender, receiver, s := connect(t)
	got := readAll(receiver)
	var want []byte
	for range 200 {
		data := randomBytes(r, max(r.IntN(20)*recordBytes+[]int{-1, 0, 1, r.IntN(recordBytes)}[r.IntN(4)], 0))
		s.writes = 0
		if n, err := Write(sender, data); n != len(data) || err != nil {
			t.Fatalf("%d of %d bytes are written: %v", n, len(data), err)
		}
		if calls := (len(data) + joinBytes - 1) / joinBytes; len(want) > 1<<20 && s.writes != calls {
			t.Errorf("%d bytes take %d calls, want %d", len(data), s.writes, calls)
		}
		want = append(want, data...)
	}
	_ = s.Close() // below TLS, so that nothing more is sent
	if !bytes.Equal(<-got, want) {
		t.Error("other data has arrived")
	}
}

// The peer transport sends a command again if Write does not count it. So the other side must never be able to read it.
func TestCountAfterAnError(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 60 {
		sender, receiver, s := connect(t)
		got := readAll(receiver)
		data := randomBytes(r, 1+r.IntN(3*joinBytes))
		room := r.IntN(len(data)) * min(round%4, 1)
		s.room = room
		n, err := Write(sender, data)
		_ = s.Close()
		read := <-got
		if !errors.Is(err, errFull) || len(read) > n || !bytes.HasPrefix(data, read) || room == 0 && n > 0 {
			t.Fatalf("with room for %d of %d bytes, Write counts %d (%v), and %d have arrived", room, len(data), n, err, len(read))
		}
	}
}

func TestCloseEndsABlockedWrite(t *testing.T) {
	sender, _, s := connect(t)
	s.entered = make(chan struct{}, 1)
	done := make(chan error)
	go func() {
		_, err := Write(sender, make([]byte, joinBytes))
		done <- err
	}()
	<-s.entered
	if err := errors.Join(sender.Close(), <-done); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("Close and Write say %v", err)
	}
}
