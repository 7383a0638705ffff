package daemon

import (
	"cmp"
	"net"
	"net/url"
	"strings"
)

// ClientFlags returns the flags with which a command of holdfast connects to the member from this
// machine. It returns nil if clients need a certificate and cannot use the member's own.
func (m *Member) ClientFlags() []string {
	c := &m.config
	var endpoints []string
	scheme := ""
	for _, endpoint := range m.ClientEndpoints() {
		u, err := url.Parse(endpoint)
		if err != nil || scheme != "" && u.Scheme != scheme { // a client uses TLS for all endpoints or for none
			continue
		}
		scheme = u.Scheme
		endpoints = append(endpoints, m.verifiableEndpoint(*u))
	}
	flags := []string{"--endpoints=" + strings.Join(endpoints, ",")}
	if scheme != "https" && scheme != "unixs" {
		return flags
	}
	if c.SecretFile != "" {
		if own := cmp.Or(m.certs.trustFile, c.CertFile); own != "" {
			flags = append(flags, "--cacert="+own)
		}
		return append(flags, "--secret-file="+c.SecretFile)
	}
	flags = append(flags, "--cacert="+cmp.Or(m.certs.trustFile, c.CertFile))
	if !c.ClientCertificates() {
		return flags
	}
	if c.CertFile == "" || !m.certs.client.TrustsItself() {
		return nil
	}
	return append(flags, "--cert="+c.CertFile, "--key="+c.KeyFile)
}

// verifiableEndpoint replaces a wildcard endpoint such as 0.0.0.0 by the
// advertised URL with the same scheme and port, because the certificate has
// only that host. Other endpoints are returned as they are.
func (m *Member) verifiableEndpoint(endpoint url.URL) string {
	if ip := net.ParseIP(endpoint.Hostname()); ip != nil && ip.IsUnspecified() {
		for _, u := range m.config.AdvertiseClientURLs {
			if u.Scheme == endpoint.Scheme && u.Port() == endpoint.Port() {
				return u.String()
			}
		}
	}
	return endpoint.String()
}
