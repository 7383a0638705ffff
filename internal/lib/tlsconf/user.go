package tlsconf

import (
	"crypto/x509"
	"strings"
)

// ProxyHeader is the gRPC metadata with which a proxy marks its calls, so that the URI in its certificate does not become
// the user of all its clients.
const ProxyHeader = "holdfast-proxy"

// Naming says how verified certificates name users.
type Naming struct {
	// Secret lets the certificates from a secret name users, and Others all other certificates.
	Secret, Others bool
	// URI prefers the URI of a certificate, such as a SPIFFE ID, to its common name.
	URI bool
}

// User returns the user that the verified chains of a connection name. ok is false if the certificate does not count.
func (n Naming) User(chains [][]*x509.Certificate) (name string, ok bool) {
	if len(chains) == 0 || len(chains[0]) == 0 || !n.Others && !(n.Secret && FromSecret(chains[0])) {
		return "", false
	}
	return n.Name(chains[0][0]), true
}

// Name returns the name of a certificate, which may be empty. With URI, a certificate with several URIs has no name,
// and a common name cannot pass for a URI: authorities that restrict URIs often leave the common name to the applicant.
func (n Naming) Name(c *x509.Certificate) string {
	switch {
	case !n.URI:
	case len(c.URIs) == 1:
		return c.URIs[0].String()
	case len(c.URIs) > 1 || strings.Contains(c.Subject.CommonName, ":"):
		return ""
	}
	return c.Subject.CommonName
}
