package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// pair is a connection from host a to host b.
type pair struct {
	*Network
	a, b     *Host
	listener net.Listener
	atA, atB net.Conn
}

func withPair(t *testing.T, test func(t *testing.T, p pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := pair{Network: New()}
		p.a, p.b = p.Host("a"), p.Host("b")
		p.listener, _ = p.b.Listen("tcp", p.b.FreeAddress())
		var err error
		if p.atA, err = p.dial(); err != nil {
			t.Fatal(err)
		}
		p.atB, _ = p.listener.Accept()
		test(t, p)
	})
}

func (p pair) dial() (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return p.a.Dial(ctx, "tcp", p.listener.Addr().String())
}

func wantError(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// K1: bytes take the delay, and a writer blocks while the buffer is full.
func TestDelayAndBuffer(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.Delay(p.a, p.b, time.Hour)
		began := time.Now()
		_ = p.atA.SetWriteDeadline(began.Add(time.Second))
		n, err := p.atA.Write(make([]byte, 2*bufferBytes))
		wantError(t, "a write that nobody reads", err, os.ErrDeadlineExceeded)
		_ = p.atA.Close()
		got, err := io.ReadAll(p.atB)
		if took := time.Since(began); n != bufferBytes || len(got) != n || err != nil || took != time.Hour+time.Second {
			t.Errorf("wrote %d bytes, and read %d in %v: %v", n, len(got), took, err)
		}
		_, err = p.atB.Write([]byte("x"))
		wantError(t, "a write to a closed connection", err, syscall.EPIPE)
	})
}

// K2: a cut holds back one direction, and loses nothing.
func TestCut(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.Cut(p.a, p.b)
		_, _ = p.atA.Write([]byte("there"))
		_, _ = p.atB.Write([]byte("back"))
		if n, err := p.atA.Read(make([]byte, 9)); n != 4 {
			t.Errorf("the other direction: %d bytes, %v", n, err)
		}
		_ = p.atA.Close()
		_ = p.atB.SetReadDeadline(time.Now().Add(time.Hour))
		_, err := p.atB.Read(make([]byte, 9))
		wantError(t, "a read", err, os.ErrDeadlineExceeded)
		_, err = p.dial()
		wantError(t, "a new connection", err, context.DeadlineExceeded)

		time.AfterFunc(time.Second, func() { p.Heal(p.a, p.b) })
		_, err = p.dial()
		wantError(t, "a new connection that waits for the healing", err, nil)
		_ = p.atB.SetReadDeadline(time.Time{})
		if got, err := io.ReadAll(p.atB); string(got) != "there" || err != nil {
			t.Errorf("after the healing: %q, %v", got, err)
		}
	})
}

// K3, K4: only the connections that a host has opened are reset, and new ones are refused.
func TestResetAndRefuse(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.Reset(p.b, p.a)
		_, err := p.atA.Write([]byte("x"))
		wantError(t, "after a reset of the other direction", err, nil)
		p.Refuse(p.a, p.b)
		_, err = p.atB.Read(make([]byte, 1))
		wantError(t, "a read", err, syscall.ECONNRESET)
		_, err = p.dial()
		wantError(t, "a new connection", err, syscall.ECONNREFUSED)
		p.HealAll()
		_, err = p.dial()
		wantError(t, "after the healing", err, nil)
		_ = p.listener.Close()
		_, err = p.dial()
		wantError(t, "without a listener", err, syscall.ECONNREFUSED)
	})
}
