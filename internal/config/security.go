package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"

	"holdfast/internal/lib/suggest"
)

// IsSecure reports whether a URL uses TLS.
func IsSecure(u url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// ClientCertificates reports whether clients that use TLS need a certificate. As in etcd, that
// follows from setting their authorities.
func (c *Config) ClientCertificates() bool {
	bySecret := c.SecretFile != "" && !c.given("client-cert-auth")
	return c.ClientCertAuth || c.TrustedCAFile != "" || bySecret
}

// PeerClientCertificates reports whether members that connect need a certificate. As in etcd, that
// follows from setting their authorities.
func (c *Config) PeerClientCertificates() bool {
	return c.PeerClientCertAuth || c.PeerTrustedCAFile != "" || c.SecretFile != "" && !c.MakesPeerCertificate()
}

// TLSVersions returns the oldest and the newest version of TLS, with the numbers of crypto/tls.
// newest is 0 if there is no limit.
func (c *Config) TLSVersions() (oldest, newest uint16) {
	oldest, newest = tlsVersions[c.TLSMinVersion], tlsVersions[c.TLSMaxVersion]
	return max(oldest, tls.VersionTLS12), newest
}

// CipherSuiteIDs returns the cipher suites with the numbers of crypto/tls. An empty result means
// that crypto/tls chooses.
func (c *Config) CipherSuiteIDs() []uint16 {
	var ids []uint16
	for _, name := range c.CipherSuites {
		if suite := findSuite(tls.CipherSuites(), name); suite != nil {
			ids = append(ids, suite.ID)
		}
	}
	return ids
}

// tlsVersions has the allowed values of tls-min-version and tls-max-version.
var tlsVersions = map[string]uint16{"": 0, "TLS1.2": tls.VersionTLS12, "TLS1.3": tls.VersionTLS13}

func checkTLSVersion(version string) string {
	if _, ok := tlsVersions[version]; !ok {
		return "must be TLS1.2 or TLS1.3"
	}
	return ""
}

func findSuite(suites []*tls.CipherSuite, name string) *tls.CipherSuite {
	id, _ := tlsutil.GetCipherSuite(name) // which also knows the names that Go had earlier
	i := slices.IndexFunc(suites, func(s *tls.CipherSuite) bool { return s.ID == id })
	if i < 0 {
		return nil
	}
	return suites[i]
}

// checkCipherSuites returns a complaint about an unknown or insecure cipher suite, with the most similar secure one.
func checkCipherSuites(c *Config) string {
	for _, name := range c.CipherSuites {
		if findSuite(tls.CipherSuites(), name) != nil {
			continue
		}
		flaw := "is unknown"
		if findSuite(tls.InsecureCipherSuites(), name) != nil {
			flaw = "is insecure"
		}
		return fmt.Sprintf("%s %s; did you mean %s?", name, flaw, nearestSuite(name))
	}
	return ""
}

// nearestSuite returns the secure suite of TLS 1.2 whose name is most similar, to suggest it in an error.
func nearestSuite(name string) string {
	best, bestDistance := "", 0
	for _, s := range tls.CipherSuites() {
		if !slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			continue
		}
		if d := suggest.Distance(strings.ToUpper(name[:min(len(name), 64)]), s.Name); best == "" || d < bestDistance {
			best, bestDistance = s.Name, d
		}
	}
	return best
}

// checkSecurity refuses contradictory TLS settings.
func (c *Config) checkSecurity() error {
	for _, prefix := range []string{"", "client-", "peer-", "peer-client-"} {
		cert, key := prefix+"cert-file", prefix+"key-file"
		if c.Value(key) == "" && c.Value(cert) != "" {
			return valueError("%s is %q, but %s is not set: a certificate needs its private key", "--"+cert, c.Value(cert), "--"+key)
		}
		if c.Value(cert) == "" && c.Value(key) != "" {
			return valueError("%s is %q, but %s is not set: a private key needs its certificate", "--"+key, c.Value(key), "--"+cert)
		}
	}
	for setting, urls := range map[string][]url.URL{
		"--listen-client-urls":      c.ListenClientURLs,
		"--listen-client-http-urls": c.ListenClientHTTPURLs,
		"--listen-metrics-urls":     c.ListenMetricsURLs,
		"--listen-console-urls":     c.ListenConsoleURLs,
	} {
		if i := slices.IndexFunc(urls, IsSecure); i >= 0 && c.CertFile == "" && !c.AutoTLS && c.SecretFile == "" {
			return valueError("%s has %s, but there is no certificate for it: set --cert-file and --key-file, "+
				"or --auto-tls to have one made", setting, urls[i].String())
		}
	}
	if i := slices.IndexFunc(c.ListenPeerURLs, IsSecure); i >= 0 && c.PeerCertFile == "" && !c.PeerAutoTLS && c.SecretFile == "" {
		return valueError("--listen-peer-urls has %s, but there is no certificate for it: set --peer-cert-file and --peer-key-file, "+
			"or --peer-auto-tls to have one made", c.ListenPeerURLs[i].String())
	}
	oldest, newest := c.TLSVersions()
	if newest != 0 && oldest > newest {
		return valueError("--tls-min-version is %s, but --tls-max-version is %s, which is older", c.TLSMinVersion, c.TLSMaxVersion)
	}
	if oldest == tls.VersionTLS13 && len(c.CipherSuites) > 0 {
		return valueError("--cipher-suites is set, but --tls-min-version is TLS1.3, whose cipher suites cannot be chosen: leave one of the two out")
	}
	if ids := c.CipherSuiteIDs(); len(ids) > 0 && newest == tls.VersionTLS12 && len(c.uselessSuites()) == len(ids) {
		return valueError("--cipher-suites names only suites of TLS 1.3, but --tls-max-version is TLS1.2")
	}
	return nil
}

// CheckSafety refuses the settings with which a member would run, but protect less than they say. Parse includes it. It
// is also for a Config that a program has filled in. The error is an ErrValue.
func (c *Config) CheckSafety() error {
	if c.ClientCertAuth && c.TrustedCAFile == "" && c.SecretFile == "" && c.Program != etcdProgram {
		return valueError("--client-cert-auth is on, but --trusted-ca-file is not set: without it any client could connect " +
			"with a certificate from any public CA")
	}
	if complaint := checkTLSVersion(c.TLSMinVersion); complaint != "" {
		return valueError("--tls-min-version is %q, but %s", c.TLSMinVersion, complaint)
	}
	if len(c.CipherSuites) > 0 && len(c.CipherSuiteIDs()) == 0 {
		return valueError("--cipher-suites names no suite that is known and secure")
	}
	return cmp.Or(c.checkPeerSecurity(), c.checkSecret(), c.checkArchive())
}

// uselessSuites returns the listed cipher suites of TLS 1.3, which cannot be chosen.
func (c *Config) uselessSuites() []string {
	var useless []string
	for _, name := range c.CipherSuites {
		if s := findSuite(tls.CipherSuites(), name); s != nil && !slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			useless = append(useless, name)
		}
	}
	return useless
}

// securityWarnings returns a warning for each TLS setting that protects less than its name suggests.
func (c *Config) securityWarnings() []Warning {
	var warnings []Warning
	warn := func(format string, args ...any) { warnings = append(warnings, Warning(fmt.Sprintf(format, args...))) }
	for _, u := range c.ListenClientURLs {
		if IsSecure(u) {
			continue
		}
		if c.CertFile != "" {
			warn("Clients at %s do not use TLS, although --cert-file is set: write https:// (or unixs://) for TLS.", u.String())
		}
		if c.SecretFile != "" && !c.AllowAnonymous {
			warn("Clients at %s cannot show a certificate, because that URL does not use TLS. Those on other machines "+
				"need a password, or --allow-anonymous.", u.String())
		} else if c.ClientCertificates() {
			warn("Clients at %s need no certificate, although certificates are required: that URL does not use TLS.", u.String())
		}
	}
	if c.AutoTLS && c.CertFile != "" {
		warn("--auto-tls is ignored: --cert-file takes precedence.")
	}
	if c.ClientCertAuth && c.TrustedCAFile == "" && c.SecretFile == "" {
		warn("--client-cert-auth is on without --trusted-ca-file: a client is accepted with a certificate from any CA that this " +
			"operating system trusts.")
	}
	if !c.ClientCertAuth && c.TrustedCAFile != "" {
		warn("--trusted-ca-file is set without --client-cert-auth: clients need a certificate, but it does not make them a user.")
	}
	if !c.ClientCertificates() && c.SecretFile == "" && c.ClientCRLFile != "" {
		warn("--client-crl-file is ignored: clients need no certificate without --client-cert-auth and --trusted-ca-file.")
	}
	if !c.ClientCertificates() && len(c.ClientCertAllowedHostnames) > 0 {
		warn("--client-cert-allowed-hostname is ignored: clients need no certificate without --client-cert-auth and --trusted-ca-file.")
	}
	warnings = slices.Concat(warnings, c.peerSecurityWarnings(), c.secretWarnings())
	if useless := c.uselessSuites(); len(useless) > 0 {
		warn("--cipher-suites names suites of TLS 1.3, which cannot be chosen and are always allowed: %s.", strings.Join(useless, ", "))
	}
	return warnings
}
