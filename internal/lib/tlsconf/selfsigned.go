package tlsconf

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/throttle"
)

// SelfSigned has the settings for a certificate that a member creates for itself.
type SelfSigned struct {
	// FS and Dir are the place of the files cert.pem and key.pem. The directory is created if necessary.
	FS  vfs.FS
	Dir string
	// Hosts are the names and IP addresses for which the certificate must be valid. A new
	// certificate is also valid for Extra.
	Hosts, Extra []string
	// Reachable are the addresses of this machine, for which a new certificate is valid as well. A
	// certificate that is valid for none of them is replaced. It was created on another machine, or
	// where the addresses could not be listed.
	Reachable []string
	// Valid is the lifetime of a new certificate.
	Valid time.Duration
}

// Year is the length of a year in the lifetime of certificates.
const Year = 365 * 24 * time.Hour

// Make returns the paths of a certificate and its key. It uses the existing files if they are valid
// now and for all Hosts. Otherwise it creates new ones, and made is true. A client trusts the
// member if it trusts the certificate file, because the certificate is its own authority.
//
// A certificate is also replaced when less than a third of its lifetime is left, or when it is valid for none of the
// Reachable addresses. The new one then has the same key, so the old certificate is an authority for the new one. A
// client with the old file can connect until the old certificate expires, and has that long to get the new file.
func (s SelfSigned) Make() (cert, key string, made bool, err error) {
	cert, key = s.FS.PathJoin(s.Dir, "cert.pem"), s.FS.PathJoin(s.Dir, "key.pem")
	leaf, private := s.usable(cert, key)
	if private != nil && !renewalDue(leaf) && s.reachable(leaf) {
		return cert, key, false, nil
	}
	if err := s.make(cert, key, private); err != nil {
		return "", "", false, fmt.Errorf("make a certificate in %s: %w", s.Dir, err)
	}
	return cert, key, true, nil
}

// renewInterval is the time between the checks of Renew. It is shorter for certificates with a
// lifetime below half a day.
const renewInterval = time.Hour

// Renew renews the certificate of Make before it expires, until ctx ends. A Builder for these files uses the new one
// automatically. report is called after each renewal, and after each failure, which is followed by another attempt.
func (s SelfSigned) Renew(ctx context.Context, report func(error)) {
	for throttle.Sleep(ctx, min(renewInterval, s.Valid/12)) {
		if _, _, made, err := s.Make(); made || err != nil {
			report(err)
		}
	}
}

// renewalDue reports whether the certificate must be renewed.
func renewalDue(leaf *x509.Certificate) bool {
	return time.Until(leaf.NotAfter) < leaf.NotAfter.Sub(leaf.NotBefore)/3
}

// reachable reports whether the certificate is valid for one of the Reachable addresses, if there are any.
func (s SelfSigned) reachable(leaf *x509.Certificate) bool {
	return len(s.Reachable) == 0 || slices.ContainsFunc(s.Reachable, func(ip string) bool { return leaf.VerifyHostname(ip) == nil })
}

// usable returns the existing certificate and key, or nil if they cannot be used.
func (s SelfSigned) usable(cert, key string) (*x509.Certificate, crypto.Signer) {
	b, err := New(Options{FS: s.FS, CertFile: cert, KeyFile: key})
	if err != nil {
		return nil, nil
	}
	leaf, now := b.Certificate(), time.Now()
	if now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return nil, nil
	}
	if slices.ContainsFunc(s.Hosts, func(host string) bool { return leaf.VerifyHostname(host) != nil }) {
		return nil, nil
	}
	private, _ := b.current().certificate.PrivateKey.(crypto.Signer)
	return leaf, private
}

// clockSkew is how far a client's clock may be behind when the certificate is new.
const clockSkew = 5 * time.Minute

// make creates a certificate. It uses the key private, or a new one if private is nil.
func (s SelfSigned) make(certPath, keyPath string, private crypto.Signer) error {
	serial := must(rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)))
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{Organization: []string{"Holdfast"}},
		NotBefore:             now.Add(-min(clockSkew, s.Valid)),
		NotAfter:              now.Add(s.Valid),
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	// Some verifiers, such as crypto/x509, consider certificates with the same subject, key and
	// hosts to be the same one. They would not accept the old one as the authority of the new one.
	// A unique host name makes the certificates different.
	template.DNSNames = append(template.DNSNames, fmt.Sprintf("%x.holdfast.invalid", serial))
	for _, host := range slices.Concat(s.Hosts, s.Extra, s.Reachable) {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	if err := s.FS.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	if private == nil {
		// A crash before the certificate is written leaves files that do not fit, which the next start replaces.
		private = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		if err := s.write(keyPath, encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private)))); err != nil {
			return err
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return err
	}
	return s.write(certPath, encode("CERTIFICATE", der))
}

// write replaces the file at path. Other users cannot read it; the permissions are set before the content is written.
func (s SelfSigned) write(path string, content []byte) error {
	return directory.Replace(s.FS, path, path+".new", bytes.NewReader(content))
}
