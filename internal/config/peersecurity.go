package config

import (
	"fmt"
	"slices"
)

// checkPeerSecurity refuses contradictory TLS settings for connections between members.
func (c *Config) checkPeerSecurity() error {
	if len(c.PeerCertAllowedCNs) > 0 && len(c.PeerCertAllowedHostnames) > 0 {
		return valueError("--peer-cert-allowed-cn and --peer-cert-allowed-hostname are both set: set only one of them")
	}
	if c.PeerClientCertAuth && c.PeerTrustedCAFile == "" && c.SecretFile == "" && !c.MakesPeerCertificate() && c.Program != etcdProgram {
		return valueError("--peer-client-cert-auth is on, but --peer-trusted-ca-file is not set: without it anybody could connect " +
			"as a member with a certificate from any public CA")
	}

	conflicts := c.flagsInUse("peer-client-cert-auth", "peer-trusted-ca-file", "peer-client-cert-file",
		"peer-cert-allowed-cn", "peer-cert-allowed-hostname", "peer-crl-file")
	if c.MakesPeerCertificate() && len(conflicts) > 0 {
		return valueError("--peer-auto-tls makes a self-signed certificate, but %s needs verified peers: "+
			"set --peer-cert-file and --peer-key-file instead of --peer-auto-tls", conflicts[0])
	}
	return nil
}

// MakesPeerCertificate reports whether the member generates the certificate that it shows to other members.
func (c *Config) MakesPeerCertificate() bool { return c.PeerAutoTLS && c.PeerCertFile == "" }

// peerSecurityWarnings returns a warning for each TLS setting between members that protects less
// than its name suggests.
func (c *Config) peerSecurityWarnings() []Warning {
	var warnings []Warning
	warn := func(format string, args ...any) { warnings = append(warnings, Warning(fmt.Sprintf(format, args...))) }
	for _, u := range c.ListenPeerURLs {
		if IsSecure(u) {
			continue
		}
		if c.PeerCertFile != "" {
			warn("Members that connect to %s do not use TLS, although --peer-cert-file is set: write https:// (or unixs://) for TLS.", u.String())
		}
		if c.PeerClientCertificates() {
			warn("Members that connect to %s need no certificate, although certificates are required: that URL does not use TLS.", u.String())
		}
	}
	if c.PeerAutoTLS && c.PeerCertFile != "" {
		warn("--peer-auto-tls is ignored: --peer-cert-file takes precedence.")
	}
	if c.MakesPeerCertificate() {
		warn("--peer-auto-tls: peer traffic is encrypted, but anybody who reaches the peer URLs can pose as a member.")
	}
	if c.PeerClientCertAuth && c.PeerTrustedCAFile == "" && c.SecretFile == "" {
		warn("--peer-client-cert-auth is on without --peer-trusted-ca-file: a member is accepted with a certificate from any CA that this " +
			"operating system trusts.")
	}
	if !c.PeerClientCertificates() && slices.ContainsFunc(c.ListenPeerURLs, IsSecure) && !c.MakesPeerCertificate() {
		for _, flag := range c.flagsInUse("peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname") {
			warn("%s applies only to outgoing peer connections: incoming ones need no certificate without "+
				"--peer-client-cert-auth and --peer-trusted-ca-file.", flag)
		}
	}
	return warnings
}
