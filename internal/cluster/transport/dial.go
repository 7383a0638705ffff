package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/tlsjoin"
)

// dial opens a connection of a class to a peer. If the peer's URLs do not answer, the peer is asked
// to open the connection. The error is that of dialURLs.
func (t *Transport) dial(ctx context.Context, id ident.MemberID, urls []string, class Class) (net.Conn, Hello, error) {
	if p := t.peer(id); p != nil {
		return p.connect(ctx, urls, class)
	}
	return t.dialURLs(ctx, id, urls, t.hello(id, class))
}

// dialURLs connects to the first URL that works and sends a hello. The error lists the problem with each URL. It wraps
// ErrRemoved, ErrDataLost, ErrPeerDataLost, ErrOtherFounding, ErrWrongCluster, ErrWrongMember or ErrVersion if a member has answered so.
func (t *Transport) dialURLs(ctx context.Context, id ident.MemberID, urls []string, request hello) (net.Conn, Hello, error) {
	var failed error
	for _, u := range urls {
		conn, h, err := t.dialURL(ctx, id, u, request)
		if err == nil {
			return conn, h, nil
		}
		failed = errors.Join(failed, err)
		if ctx.Err() != nil {
			break
		}
	}
	if failed == nil {
		failed = fmt.Errorf("no URL of member %v is known", id)
	}
	return nil, Hello{}, failed
}

// dialURL connects to a member at one URL and exchanges hellos. It fails if the member refuses, or has
// another data directory than before.
func (t *Transport) dialURL(ctx context.Context, id ident.MemberID, peerURL string, h hello) (net.Conn, Hello, error) {
	conn, w, err := t.exchangeHellos(ctx, peerURL, h.first())
	if err != nil {
		return nil, Hello{}, err
	}
	if err = t.party(id).conclude(h, w, peerURL); err == nil {
		err = t.checkIncarnation(id, w.incarnation)
	}
	if err == nil {
		_ = conn.SetDeadline(time.Time{})
		return conn, w.versions, nil
	}
	_ = conn.Close()
	if errors.Is(err, ErrPeerDataLost) {
		if conn, second, failed := t.exchangeHellos(ctx, peerURL, h); failed == nil {
			_ = conn.Close()
			if second.status == statusWrongCluster { // the peer's cluster does without this member
				err = otherFounding(id, peerURL)
			}
		}
	}
	return nil, Hello{}, err
}

// exchangeHellos connects to a URL, sends h and reads the answer.
func (t *Transport) exchangeHellos(ctx context.Context, peerURL string, h hello) (net.Conn, helloReply, error) {
	attempt, cancel := context.WithTimeout(ctx, t.limits.DialTimeout)
	defer cancel()
	conn, err := t.connect(attempt, peerURL, h.class)
	if err != nil {
		return nil, helloReply{}, err
	}
	t.secured(conn)
	// The context may end during a read or write.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(t.limits.HelloTimeout))
	w, err := handshake(conn, h)
	if err != nil {
		_ = conn.Close()
		return nil, w, fmt.Errorf("handshake with member %v at %s: %w", h.to, peerURL, err)
	}
	return conn, w, nil
}

// handshake sends a hello and reads the answer.
func handshake(conn net.Conn, h hello) (helloReply, error) {
	if _, err := conn.Write(h.encode()); err != nil {
		return helloReply{}, withAdvice(err)
	}
	body, err := readSealed(conn)
	if err != nil {
		return helloReply{}, withAdvice(err)
	}
	return decodeHelloReply(body)
}

// connect opens a connection to a URL, with TLS if the URL's scheme asks for it.
func (t *Transport) connect(ctx context.Context, peerURL string, class Class) (net.Conn, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, fmt.Errorf("the peer URL %q is not understood: %w", peerURL, err)
	}
	network, address := "tcp", u.Host
	switch u.Scheme {
	case "http", "https":
		if u.Port() == "" {
			return nil, fmt.Errorf("the peer URL %s has no port", peerURL)
		}
	case "unix", "unixs":
		network, address = "unix", u.Host+u.Path
	default:
		return nil, fmt.Errorf("the peer URL %s begins with none of http://, https://, unix:// and unixs://", peerURL)
	}
	config, secure := t.clientTLS(u)
	if secure && config == nil {
		return nil, fmt.Errorf("the peer URL %s asks for TLS, but this member has no settings for it", peerURL)
	}
	conn, err := t.config.Dial(ctx, network, address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", peerURL, err)
	}
	retransmitSooner(conn, class == ClassData)
	if config == nil {
		return conn, nil
	}
	client := tls.Client(&tlsjoin.Conn{Conn: conn}, config)
	if err := client.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("connect to %s: TLS: %w", peerURL, withAdvice(err))
	}
	return client, nil
}

// clientTLS reports whether a peer URL asks for TLS, and returns the settings for it if this member has any. The
// certificate must have the host of the URL, or the file name of a socket.
func (t *Transport) clientTLS(u *url.URL) (settings *tls.Config, secure bool) {
	secure = u.Scheme == "https" || u.Scheme == "unixs"
	if !secure || t.config.ClientTLS == nil {
		return nil, secure
	}
	host := u.Hostname()
	if path := u.Host + u.Path; u.Scheme == "unixs" {
		host = path[strings.LastIndexByte(path, '/')+1:]
	}
	return t.config.ClientTLS(host), true
}

// withProxyAdvice adds to an error that members use no HTTP proxy, if the environment names one.
func withProxyAdvice(err error) error {
	if slices.ContainsFunc([]string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"}, func(name string) bool { return os.Getenv(name) != "" }) {
		return fmt.Errorf("%w (members connect directly, and ignore HTTP_PROXY and HTTPS_PROXY)", err)
	}
	return err
}

// withAdvice adds advice for the operator to an error of TLS, or of a connection that ended too early.
func withAdvice(err error) error {
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &unknown):
		return fmt.Errorf("the other member's certificate is not signed by a CA in --peer-trusted-ca-file, or that member has a different --secret-file: %w", err)
	case errors.As(err, &name):
		return fmt.Errorf("the other member's certificate is not valid for the host of its peer URL: %w", err)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("the other member's certificate is not valid now (or this member's clock is wrong): %w", err)
	case errors.As(err, &record):
		return fmt.Errorf("the other member does not use TLS there; its peer URL should begin with http://: %w", err)
	case strings.Contains(err.Error(), "remote error: tls"):
		return fmt.Errorf("the other member refuses this member's certificate, as its log says: check --peer-cert-file, or "+
			"--peer-client-cert-file, against its --peer-trusted-ca-file, --peer-cert-allowed-cn, --peer-cert-allowed-hostname "+
			"and --peer-crl-file, or compare the two --secret-file: %w", err)
	case errors.Is(err, errNotAPeer):
		return fmt.Errorf("%w; check that the URL is a peer URL and not a client URL, whether it asks for TLS, and whether the member there still waits to join; a proxy between members must pass TCP, because they do not speak HTTP", err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the other side closed the connection without a response; check whether the URL should begin with https://: %w", err)
	}
	return err
}

// hello returns the first message of a connection to another member. It has this member's incarnation, the random
// number of its data directory, and the one known for the other, so that a lost directory is detected.
func (t *Transport) hello(to ident.MemberID, class Class) hello {
	h := t.party(to).hello(to, class)
	h.urls = t.ownURLs()
	return h
}

// ownURLs returns the URLs at which the others reach this member.
func (t *Transport) ownURLs() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.urls
}
