package doctor

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/internal/lib/parallel"
	"holdfast/internal/lib/tlsconf"
)

// The client library retries a failed connection until its time limit, and does not return the reason. So the doctor
// connects by itself. All commands explain a failed connection with the findings of this file.

// Connection diagnoses why a client with the settings in o gets no answer; etcd's client only retries, and hides the cause.
// It connects to each endpoint itself, and returns the most severe cause: a TLS setting or a port that does not fit, or a missing
// leader. found is nil if it sees none, as when the endpoints are simply down. permanent reports that the settings fit none of
// the endpoints, so that retrying cannot help. It takes at most twice o.Timeout.
func Connection(ctx context.Context, o Options) (found *Finding, permanent bool) {
	config, err := tlsconf.NewClientConfig(&clientv3.ConfigSpec{Secure: o.Spec.Secure}, zap.NewNop())
	if err != nil {
		return nil, false
	}
	cluster := &facts{now: time.Now()}
	for _, endpoint := range o.Spec.Endpoints {
		cluster.endpoints = append(cluster.endpoints, &endpointState{address: address{endpoint: endpoint}})
	}
	parallel.Each(cluster.endpoints, func(_ int, m *endpointState) {
		if m.probe(ctx, &o, config.TLS) {
			m.scrape(ctx, &o, config.TLS) // its /metrics say whether it has a leader
		}
	})
	causes := &findingList{connectionFlags: o.ConnectionFlags}
	permanent = true
	for _, m := range cluster.endpoints {
		m.addMismatches(causes)
		permanent = permanent && len(m.mismatches) > 0
	}
	if i := slices.IndexFunc(cluster.endpoints, (*endpointState).leaderless); i >= 0 && !cluster.hasQuorum() {
		causes.add("no-leader", "endpoint", cluster.endpoints[i].endpoint)
	}
	if len(causes.findings) == 0 {
		return nil, false
	}
	return &causes.sorted()[0], permanent
}

// mismatch is a reason why the settings of a client do not fit an endpoint. It has the arguments of addAdvised.
type mismatch struct {
	id, advice string
	pairs      []string
}

func (m *endpointState) mismatch(id, advice string, pairs ...string) {
	m.mismatches = append(m.mismatches, mismatch{id, advice, append(pairs, "endpoint", m.endpoint, "address", m.host)})
}

func (m *endpointState) addMismatches(r *findingList) {
	for _, one := range m.mismatches {
		r.addAdvised(one.id, one.advice, one.pairs...)
	}
}

// The advice for a member whose certificate is from a secret.
const (
	adviceSecret = "On a member, pass the cluster's secret with --secret-file. Elsewhere, pass the files of holdfast certificate issue " +
		"with --cacert, --cert and --key."
	adviceOtherSecret = "The secret has been changed, or this is another cluster. Pass a member's current secret file with --secret-file, " +
		"or get new files for --cacert, --cert and --key from holdfast certificate issue."
)

// probe connects as a client with the TLS settings c would (nil for none), and reports whether that client can use the endpoint.
// If not, it sets m.err for an endpoint that does not answer, or adds to m.mismatches what does not fit: TLS on one side only, a
// certificate, or a peer port.
func (m *endpointState) probe(ctx context.Context, o *Options, c *tls.Config) bool {
	if m.address, m.err = parseEndpoint(m.endpoint, c != nil); m.err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, m.reachTimeout(o))
	defer cancel()
	c = cmp.Or(c, &tls.Config{})
	g := m.greet(ctx, c, m.secure)
	m.stalled = g.connected && ctx.Err() != nil
	_, answeredWithoutTLS := errors.AsType[tls.RecordHeaderError](g.err)
	switch {
	case !g.connected:
		m.err = g.err
	case m.secure && answeredWithoutTLS:
		m.mismatch("plain-expected", "")
	case m.secure && len(g.certificates) == 0:
		m.err = g.err
	case m.secure:
		m.certificates, m.requestsCertificate = g.certificates, g.request != nil
		if m.checkServer(g.certificates, c); len(m.mismatches) == 0 && isAlert(g.err) && g.request != nil {
			m.explainRefusal(g)
		}
	case g.err != nil: // some endpoints serve clients with and without TLS at one port
		if g = m.greet(ctx, c, true); len(g.certificates) > 0 {
			m.mismatch("tls-expected", g.adviceForSecret())
		}
	}
	if g.peerPort || len(m.mismatches) > 0 && strings.HasSuffix(m.host, ":2380") && g.request != nil {
		m.mismatches = nil
		m.mismatch("peer-port", "")
	}
	return m.err == nil && len(m.mismatches) == 0
}

// greeting is what a connection with one request has shown of an endpoint.
type greeting struct {
	connected    bool
	certificates []*x509.Certificate
	request      *tls.CertificateRequestInfo // for a client certificate; nil if there was none
	shown        *tls.Certificate            // the client's answer to it
	peerPort     bool
	err          error // why there is no answer of the endpoint's own server
}

// greet opens one connection, with TLS if secure is set, and returns what the handshake and one HTTP request have shown. The
// request is for /members, whose answer identifies a peer port. It accepts any certificate, so that the caller can examine it,
// and therefore sends no password.
func (m *endpointState) greet(ctx context.Context, c *tls.Config, secure bool) (g greeting) {
	raw, err := m.dial(ctx)
	if err != nil {
		return greeting{err: err}
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Now()) })()
	conn := raw
	if g.connected = true; secure {
		own := &tls.Config{InsecureSkipVerify: true, ServerName: m.serverName(c), NextProtos: []string{"http/1.1"}}
		own.GetClientCertificate = func(request *tls.CertificateRequestInfo) (_ *tls.Certificate, err error) {
			if g.request, g.shown = request, &(tls.Certificate{}); c.GetClientCertificate != nil {
				g.shown, err = c.GetClientCertificate(request)
			}
			return g.shown, err
		}
		t := tls.Client(raw, own)
		g.err = t.HandshakeContext(ctx)
		if g.certificates = t.ConnectionState().PeerCertificates; len(g.certificates) > 0 {
			g.peerPort = tlsconf.OfPeerPort(g.certificates[0])
		}
		if conn = t; g.err != nil {
			return g
		}
	}
	// In TLS 1.3 a server refuses a certificate after the handshake. The write may fail then, and the read has the reason.
	_, _ = io.WriteString(conn, "GET /members HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
	answer, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, 64<<10)), nil)
	if g.err = err; err == nil && answer.StatusCode == http.StatusBadRequest { // as servers tell a client to use TLS
		g.err = errors.New(answer.Status)
	}
	g.peerPort = g.peerPort || err == nil && answer.Header.Get("X-Etcd-Cluster-ID") != ""
	return g
}

// adviceForSecret returns the advice for a client without credentials if the endpoint has a secret, and otherwise "".
func (g *greeting) adviceForSecret() string {
	if tlsconf.SecretOf(g.certificates[0]) == "" {
		return ""
	}
	return adviceSecret
}

// checkServer verifies the endpoint's certificate chain as a client with the TLS settings c would. It adds to m.mismatches every
// reason for a refusal: the validity period, the issuer, the host name. For a certificate that was derived from a --secret-file
// the advice differs.
func (m *endpointState) checkServer(certificates []*x509.Certificate, c *tls.Config) {
	if c.InsecureSkipVerify {
		return
	}
	leaf, secret := certificates[0], tlsconf.SecretOf(certificates[0])
	// Trust is checked now, as a client does, unless the certificate itself is not valid now.
	o := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool(), CurrentTime: time.Now()}
	now := o.CurrentTime
	switch {
	case o.CurrentTime.Before(leaf.NotBefore):
		m.mismatch("certificate-not-begun", "", "date", formatDate(leaf.NotBefore))
		o.CurrentTime = leaf.NotBefore
	case o.CurrentTime.After(leaf.NotAfter):
		m.mismatch("certificate-ended", adviceForExpired("", secret != ""), "date", formatDate(leaf.NotAfter))
		o.CurrentTime = leaf.NotAfter
	}
	for _, other := range certificates[1:] {
		o.Intermediates.AddCert(other)
	}
	chains, err := leaf.Verify(o)
	if err == nil && c.VerifyConnection != nil {
		err = c.VerifyConnection(tls.ConnectionState{PeerCertificates: certificates, VerifiedChains: chains})
	}
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case unknown && secret != "" && c.RootCAs == nil:
		m.mismatch("certificate-untrusted", adviceSecret, "issuer", "the secret "+secret)
	case unknown && secret != "":
		m.mismatch("certificate-untrusted", adviceOtherSecret, "issuer", "the secret "+secret)
	case unknown:
		m.mismatch("certificate-untrusted", "", "issuer", issuerOf(leaf))
	case err != nil && o.CurrentTime.Equal(now): // at another time its issuer may not be valid, which says nothing
		m.mismatch("certificate-invalid", "", "cause", err.Error())
	}
	if host := m.serverName(c); leaf.VerifyHostname(host) != nil {
		names := tlsconf.HostsOf(leaf)
		m.mismatch("certificate-names", "", "host", host, "names", cmp.Or(strings.Join(names, ", "), "no name at all"))
	}
}

// explainRefusal records why the endpoint has ended the handshake after it had asked for a certificate. The alert of TLS
// says little, so the certificate is examined here.
func (m *endpointState) explainRefusal(g greeting) {
	leaf := g.shown.Leaf
	if leaf == nil {
		m.mismatch("certificate-asked", g.adviceForSecret())
		return
	}
	now, secret := time.Now(), tlsconf.SecretOf(leaf)
	trusted := g.request.SupportsCertificate(g.shown) == nil && !strings.Contains(g.err.Error(), "unknown certificate authority")
	advice, cause := "", "it is revoked, or the member does not allow its name or use"
	switch {
	case now.After(leaf.NotAfter):
		cause = "it expired on " + formatDate(leaf.NotAfter)
	case now.Before(leaf.NotBefore):
		advice, cause = "Check the clocks of the member and of this machine, or wait.", "it is not valid before "+formatDate(leaf.NotBefore)
	case !trusted && secret != "":
		advice, cause = adviceOtherSecret, "it is from the secret "+secret+", which the member does not have"
	case !trusted:
		advice, cause = "Pass a certificate from a CA in the member's --trusted-ca-file with --cert and --key.", "the member does not trust its CA, "+issuerOf(leaf)
	case secret != "":
		advice, cause = "Get a new one from holdfast certificate issue, or pass a member's current secret file with --secret-file.", "it is revoked"
	}
	m.mismatch("certificate-refused", advice, "cause", cause)
}

func issuerOf(c *x509.Certificate) string { return cmp.Or(c.Issuer.CommonName, c.Issuer.String()) }

// isAlert reports whether err is a TLS alert from the other side.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// whySilent returns why an endpoint has not answered every question.
func (m *endpointState) whySilent() error {
	r := &findingList{}
	if m.addMismatches(r); len(r.findings) > 0 {
		return fmt.Errorf("%s %s", r.findings[0].Sentence, r.findings[0].Advice)
	}
	return cmp.Or(m.err, m.loginErr, m.metricsErr, errors.New(`it refuses this client; "holdfast doctor" says why`))
}

// silenceError returns an error with a text, and with the reason of each endpoint.
func (f *facts) silenceError(text string) error {
	err := errors.New(text)
	for _, m := range f.endpoints {
		err = errors.Join(err, fmt.Errorf("%s: %w", m.endpoint, m.whySilent()))
	}
	return err
}
