package tlsconf

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// Expiries returns when the certificates in the files expire, by a suffix for their use: "" for CertFile, "-client" for
// CallCertFile, and "-ca" for the first authority that is needed. The caller must not change the result.
func (b *Builder) Expiries() map[string]time.Time { return b.current().expiries }

// WhyUnusable says which file is missing or invalid, so that the next start would fail. It is empty if none is. b may
// be nil.
func (b *Builder) WhyUnusable() string {
	if b == nil {
		return ""
	}
	b.current()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.lastError
}

// LacksKeyUsage reports whether members with these settings refuse a certificate of this one, as a server or as a client.
// Open connections hide that until they are lost.
func (b *Builder) LacksKeyUsage() bool {
	lacks := func(leaf *x509.Certificate, usage x509.ExtKeyUsage) bool {
		return leaf != nil && len(leaf.ExtKeyUsage) > 0 &&
			!slices.Contains(leaf.ExtKeyUsage, usage) && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny)
	}
	m := b.current()
	return lacks(m.certificate.Leaf, x509.ExtKeyUsageServerAuth) || b.o.ClientCertificates && lacks(m.clientCert.Leaf, x509.ExtKeyUsageClientAuth)
}

// expiries returns the result of Expiries for valid files. A CA file often has old authorities that nothing needs. So
// only the issuers of the own certificates count, and the authority that expires last.
func expiries(c contents) map[string]time.Time {
	ends := map[string]time.Time{}
	var needed []*x509.Certificate
	authorities, _, _ := readCertificates(c[caFile])
	if len(authorities) > 0 {
		needed = append(needed, slices.MaxFunc(authorities, byExpiry))
	}
	for use, file := range map[string]int{"": certFile, "-client": callCertFile} {
		if chain, _, _ := readCertificates(c[file]); len(chain) > 0 {
			ends[use] = chain[0].NotAfter
			needed = append(needed, issuers(chain[0], slices.Concat(chain[1:], authorities))...)
		}
	}
	if len(needed) > 0 {
		ends["-ca"] = slices.MinFunc(needed, byExpiry).NotAfter
	}
	return ends
}

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// issuers returns the chain above c, as far as pool has it. Of a renewed authority it takes the latest certificate.
func issuers(c *x509.Certificate, pool []*x509.Certificate) []*x509.Certificate {
	signed := func(by *x509.Certificate) bool {
		return bytes.Equal(c.RawIssuer, by.RawSubject) && c.CheckSignatureFrom(by) == nil
	}
	for _, issuer := range slices.Backward(slices.SortedFunc(slices.Values(pool), byExpiry)) {
		if signed(issuer) {
			return append(issuers(issuer, slices.DeleteFunc(pool, signed)), issuer)
		}
	}
	return nil
}
