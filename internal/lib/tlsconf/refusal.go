package tlsconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
)

// refusedError is an error of verify. crypto/tls has verified the certificate before.
type refusedError struct {
	error
	reason string
	leaf   *x509.Certificate
}

// Refusal classifies the error of a client's handshake. reason is one of a few fixed texts. It is empty if the
// connection has only ended, as those of port scans and health checks do. name is that in the client's certificate,
// if a trusted CA has signed it. So a stranger chooses neither. b may be nil.
func (b *Builder) Refusal(err error) (reason, name string) {
	if b == nil {
		return "", ""
	}
	if refused, ok := errors.AsType[refusedError](err); ok {
		return refused.reason, nameIn(refused.leaf)
	}
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return b.material.Load().whyInvalid(invalid)
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return "the client does not use TLS", ""
	}
	// crypto/tls has no types for the following errors.
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return "the client does not accept the member's certificate", ""
	}
	if strings.Contains(err.Error(), "didn't provide a certificate") {
		return "the client has no certificate", ""
	}
	if strings.HasPrefix(err.Error(), "tls: ") {
		return "the TLS handshake has failed; the member's log says why", ""
	}
	return "", ""
}

// whyInvalid is Refusal for a certificate that crypto/tls has refused. That checks the time before the signature, so
// the signature is checked here, for the first and the last moment of the certificate.
func (m *material) whyInvalid(failure *tls.CertificateVerificationError) (reason, name string) {
	leaf := failure.UnverifiedCertificates[0]
	options := x509.VerifyOptions{Roots: m.authorities, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, c := range failure.UnverifiedCertificates[1:] {
		options.Intermediates.AddCert(c)
	}
	signedAt := func(at time.Time) bool {
		options.CurrentTime = at
		_, err := leaf.Verify(options)
		return err == nil
	}
	invalid, known := errors.AsType[x509.CertificateInvalidError](failure.Err)
	switch {
	case !known || !signedAt(leaf.NotAfter) && !signedAt(leaf.NotBefore):
		return "no trusted CA has signed the certificate", ""
	case invalid.Reason != x509.Expired:
		return "the certificate is not valid for a client", nameIn(leaf)
	case time.Now().Before(leaf.NotBefore):
		return "the certificate is not valid yet", nameIn(leaf)
	}
	return "the certificate has expired", nameIn(leaf)
}

// nameIn returns the owner of a certificate. One that was issued with --no-user has no common name.
func nameIn(c *x509.Certificate) string {
	return cmp.Or(c.Subject.CommonName, strings.Join(c.DNSNames, ","), issuedTo(c))
}

// Revocations are the certificates that were revoked at one moment.
type Revocations struct{ of *material }

// Revocations returns the current ones, without reading a file. b may be nil.
func (b *Builder) Revocations() Revocations {
	if b == nil {
		return Revocations{}
	}
	return Revocations{b.material.Load()}
}

// Since describes the certificates that were not revoked before.
func (r Revocations) Since(before Revocations) (texts []string) {
	if r == before || r.of == nil || before.of == nil {
		return nil
	}
	now, then := cmp.Or(r.of.secrets, new(Secrets)), cmp.Or(before.of.secrets, new(Secrets))
	for _, name := range slices.Sorted(maps.Keys(now.marks)) {
		if now.marks[name] != then.marks[name] {
			texts = append(texts, "the certificates of "+name)
		}
	}
	if added := now.serials.countBeyond(then.serials) + r.of.revoked.countBeyond(before.of.revoked); added > 0 {
		texts = append(texts, english.Plural(added, "more certificate", ""))
	}
	return texts
}

func (r revoked) countBeyond(others revoked) (count int) {
	for serial := range r {
		if _, known := others[serial]; !known {
			count++
		}
	}
	return count
}
