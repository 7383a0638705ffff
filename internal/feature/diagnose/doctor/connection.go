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
	probes := probesOf(o.Spec.Endpoints)
	parallel.Each(probes, func(_ int, p *probe) {
		if p.connect(ctx, &o, config.TLS) {
			p.scrape(ctx, &o, config.TLS) // its /metrics say whether it has a leader
		}
	})
	c, causes := assemble(probes), &findingList{}
	permanent = true
	for _, p := range probes {
		p.addMismatches(causes, c.behind[p])
		permanent = permanent && len(p.mismatches) > 0
		if p.leaderless() && !c.hasQuorum() {
			causes.add("no-leader", c.behind[p])
		}
	}
	if all := (renderer{connectionFlags: o.ConnectionFlags}).writeAll(causes); all != nil {
		return &all[0].Finding, permanent
	}
	return nil, false
}

// mismatch is a reason why the settings of a client do not fit an endpoint. It has the arguments of addAdvised.
type mismatch struct {
	id, advice string
	args       []any
}

func (p *probe) mismatch(id, advice string, args ...any) {
	p.mismatches = append(p.mismatches, mismatch{id, advice, append(args, "endpoint", p, "address", p.host)})
}

func (p *probe) addMismatches(r *findingList, behind *member) {
	for _, one := range p.mismatches {
		r.addAdvised(one.id, one.advice, behind, one.args...)
	}
}

// connect connects as a client with the TLS settings c would (nil for none), and reports whether that client can use the endpoint.
// If not, it sets p.err for an endpoint that does not answer, or adds to p.mismatches what does not fit: TLS on one side only, a
// certificate, or a peer port.
func (p *probe) connect(ctx context.Context, o *Options, c *tls.Config) bool {
	if p.address, p.err = parseEndpoint(p.endpoint, c != nil); p.err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, p.reachTimeout(o))
	defer cancel()
	c = cmp.Or(c, &tls.Config{})
	g := p.greet(ctx, c, p.secure)
	p.stalled = g.connected && ctx.Err() != nil
	_, answeredWithoutTLS := errors.AsType[tls.RecordHeaderError](g.err)
	switch {
	case !g.connected:
		p.err = g.err
	case p.secure && answeredWithoutTLS:
		p.mismatch("plain-expected", "")
	case p.secure && len(g.certificates) == 0:
		p.err = g.err
	case p.secure:
		p.certificates, p.requestsCertificate = g.certificates, g.request != nil
		if p.checkServer(g.certificates, c); len(p.mismatches) == 0 && isAlert(g.err) && g.request != nil {
			p.explainRefusal(g)
		}
	case g.err != nil: // some endpoints serve clients with and without TLS at one port
		if g = p.greet(ctx, c, true); len(g.certificates) > 0 {
			p.mismatch("tls-expected", g.adviceForSecret())
		}
	}
	if g.peerPort || len(p.mismatches) > 0 && strings.HasSuffix(p.host, ":2380") && g.request != nil {
		p.mismatches = nil
		p.mismatch("peer-port", "")
	}
	return p.err == nil && len(p.mismatches) == 0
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
func (p *probe) greet(ctx context.Context, c *tls.Config, secure bool) (g greeting) {
	raw, err := p.dial(ctx)
	if err != nil {
		return greeting{err: err}
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Now()) })()
	conn := raw
	if g.connected = true; secure {
		own := &tls.Config{InsecureSkipVerify: true, ServerName: p.serverName(c), NextProtos: []string{"http/1.1"}}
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

// checkServer verifies the endpoint's certificate chain as a client with the TLS settings c would. It adds to p.mismatches every
// reason for a refusal: the validity period, the issuer, the host name. For a certificate that was derived from a --secret-file
// the advice differs.
func (p *probe) checkServer(certificates []*x509.Certificate, c *tls.Config) {
	if c.InsecureSkipVerify {
		return
	}
	leaf, secret := certificates[0], tlsconf.SecretOf(certificates[0])
	// Trust is checked now, as a client does, unless the certificate itself is not valid now.
	o := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool(), CurrentTime: time.Now()}
	now := o.CurrentTime
	switch {
	case o.CurrentTime.Before(leaf.NotBefore):
		p.mismatch("certificate-not-begun", "", "date", leaf.NotBefore)
		o.CurrentTime = leaf.NotBefore
	case o.CurrentTime.After(leaf.NotAfter):
		p.mismatch("certificate-ended", adviceForExpired("", secret != ""), "date", leaf.NotAfter)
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
		p.mismatch("certificate-untrusted", adviceSecret, "issuer", "the secret "+secret)
	case unknown && secret != "":
		p.mismatch("certificate-untrusted", adviceOtherSecret, "issuer", "the secret "+secret)
	case unknown:
		p.mismatch("certificate-untrusted", "", "issuer", issuerOf(leaf))
	case err != nil && o.CurrentTime.Equal(now): // at another time its issuer may not be valid, which says nothing
		p.mismatch("certificate-invalid", "", "cause", err.Error())
	}
	if host := p.serverName(c); leaf.VerifyHostname(host) != nil {
		names := tlsconf.HostsOf(leaf)
		p.mismatch("certificate-names", "", "host", host, "names", cmp.Or(strings.Join(names, ", "), "no name at all"))
	}
}

// explainRefusal records why the endpoint has ended the handshake after it had asked for a certificate. The alert of TLS
// says little, so the certificate is examined here.
func (p *probe) explainRefusal(g greeting) {
	leaf := g.shown.Leaf
	if leaf == nil {
		p.mismatch("certificate-asked", g.adviceForSecret())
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
	p.mismatch("certificate-refused", advice, "cause", cause)
}

func issuerOf(c *x509.Certificate) string { return cmp.Or(c.Issuer.CommonName, c.Issuer.String()) }

// isAlert reports whether err is a TLS alert from the other side.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// whySilent returns why an endpoint has not answered every question.
func (p *probe) whySilent() error {
	r := &findingList{}
	p.addMismatches(r, nil)
	if all := (renderer{}).writeAll(r); all != nil {
		return fmt.Errorf("%s %s", all[0].Sentence, all[0].Advice)
	}
	return cmp.Or(p.err, p.loginErr, p.metricsErr, errors.New(`it refuses this client; "holdfast doctor" says why`))
}

// silenceError returns an error with a text, and with the reason of each endpoint.
func (f *facts) silenceError(text string) error {
	err := errors.New(text)
	for _, p := range f.probes {
		err = errors.Join(err, fmt.Errorf("%s: %w", p.endpoint, p.whySilent()))
	}
	return err
}
