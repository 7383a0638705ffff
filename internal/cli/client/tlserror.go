package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	"holdfast/internal/lib/tlsconf"
)

// If a client uses TLS and the member does not, or if it does not trust the member's certificate, the client library
// retries until the time limit and does not return the reason. Therefore, after a failed connection, the command tries
// a handshake itself. If TLS is the problem, it ends at once and names the missing setting.

// handshakeTimeout is the time limit of a handshake that only serves to explain a failure.
const handshakeTimeout = 2 * time.Second

// secretHint follows the advice to name an authority.
const secretHint = " If the members have a secret, --secret-file is enough."

// cancelOnTLSError calls refuse with the reason if TLS settings prevent connections to all endpoints.
// It returns at the latest when ctx ends.
func (c *connector) cancelOnTLSError(ctx context.Context, client *clientv3.Client, refuse context.CancelCauseFunc) {
	conn := client.ActiveConnection()
	for state := conn.GetState(); state != connectivity.TransientFailure; state = conn.GetState() {
		if !conn.WaitForStateChange(ctx, state) {
			return
		}
	}
	config, err := tlsconf.NewClientConfig(&c.spec, nil)
	if err != nil {
		return
	}
	var first *exitError
	for _, endpoint := range c.spec.Endpoints {
		refusal := diagnoseTLS(ctx, endpoint, config.TLS)
		if refusal == nil {
			return // the library continues to try
		}
		if first == nil {
			first = refusal
		}
	}
	if first != nil {
		refuse(first)
	}
}

// diagnoseTLS returns the TLS problem that prevents a connection with this configuration to an
// endpoint, or nil if there is none.
func diagnoseTLS(ctx context.Context, endpoint string, config *tls.Config) *exitError {
	scheme, address, found := strings.Cut(endpoint, "://")
	if !found {
		scheme, address = "", endpoint
	}
	if scheme != "" && scheme != "http" && scheme != "https" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	refused := func(hint, format string, args ...any) *exitError {
		return &exitError{code: exitFailed, err: fmt.Errorf(format, args...), hint: hint}
	}
	if scheme == "http" || scheme == "" && config == nil {
		err := handshake(ctx, address, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // it sends nothing; it only asks whether TLS is spoken
		if err == nil || isAlert(err) {
			return refused("Write https://"+address+", and pass its CA certificate with --cacert."+secretHint, "%s speaks TLS only", endpoint)
		}
		return nil
	}
	if config == nil {
		config = &tls.Config{}
	}
	err := handshake(ctx, address, config)
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		return refused("Write http://"+address+", without --cacert, --cert and --key.", "%s does not speak TLS", endpoint)
	}
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return refused("Pass the CA certificate with --cacert."+secretHint, "the certificate of %s comes from a CA that is not trusted", endpoint)
	}
	if name, other := errors.AsType[x509.HostnameError](err); other {
		return refused(name.Error()+". In --endpoints, use a name that is in the certificate.", "the certificate of %s is for other names", endpoint)
	}
	if isAlert(err) {
		hint := "Pass a client certificate and its key with --cert and --key."
		if len(config.Certificates) > 0 || config.GetClientCertificate != nil {
			hint = "Check --cert and --key. The certificate may be expired, revoked, or from another authority or secret; the member's log says why."
		}
		return refused(hint, "%s refuses this client's certificate, or requires one: %w", endpoint, err)
	}
	return nil
}

// handshake connects. After a successful handshake it waits shortly for an alert, because in TLS
// 1.3 the member checks the client's certificate after the client has finished its handshake.
func handshake(ctx context.Context, address string, config *tls.Config) error {
	config = config.Clone()
	config.NextProtos = []string{"h2"}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(handshakeTimeout / 10))
	_, err = conn.Read(make([]byte, 1))
	if _, timeout := errors.AsType[net.Error](err); timeout && !isAlert(err) || errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// isAlert reports whether err is a TLS alert from the other side.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}
