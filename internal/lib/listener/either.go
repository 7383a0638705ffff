package listener

import (
	"crypto/tls"
	"errors"
	"io"
	"net"

	"holdfast/internal/lib/tlsjoin"
)

// EitherTLS returns a listener over l whose connections speak TLS with the settings of secure. If
// plain is true, clients may also connect without TLS. The listener has no limits:
// the caller provides them.
func EitherTLS(l net.Listener, secure *tls.Config, plain bool) net.Listener {
	return eitherListener{l, secure, plain}
}

// eitherListener accepts clients that speak TLS, and also others if plain is true. The first byte
// from the client tells them apart.
type eitherListener struct {
	net.Listener
	secure *tls.Config
	plain  bool
}

func (l eitherListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &eitherConn{Conn: conn, l: l}, nil
}

// eitherConn is a connection of an eitherListener. Its server must read before it writes, and must
// use one goroutine for both.
type eitherConn struct {
	net.Conn
	l      eitherListener
	stream net.Conn // nil until the first byte has been read
}

// Read decides by the client's first byte whether the connection speaks TLS, so that Accept never waits for a client.
func (c *eitherConn) Read(p []byte) (int, error) {
	if c.stream == nil {
		var first [1]byte
		if _, err := io.ReadFull(c.Conn, first[:]); err != nil {
			return 0, err
		}
		c.stream = &rawConn{Conn: tlsjoin.Conn{Conn: c.Conn}, peeked: first[:]}
		if first[0] == handshakeRecord || !c.l.plain {
			c.stream = tls.Server(c.stream, c.l.secure)
		}
	}
	return c.stream.Read(p)
}

func (c *eitherConn) Write(p []byte) (int, error) {
	if c.stream == nil {
		return 0, errors.New("the client has sent nothing yet")
	}
	return c.stream.Write(p)
}
