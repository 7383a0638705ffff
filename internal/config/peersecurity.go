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
	if !c.MakesPeerCertificate() {
		return nil
	}
	for _, s := range []struct {
		flag string
		set  bool
	}{
		{"--peer-client-cert-auth", c.PeerClientCertAuth},
		{"--peer-trusted-ca-file", c.PeerTrustedCAFile != ""},
		{"--peer-client-cert-file", c.PeerClientCertFile != ""},
		{"--peer-cert-allowed-cn", len(c.PeerCertAllowedCNs) > 0},
		{"--peer-cert-allowed-hostname", len(c.PeerCertAllowedHostnames) > 0},
		{"--peer-crl-file", c.PeerCRLFile != ""},
	} {
		if s.set {
			return valueError("--peer-auto-tls makes a self-signed certificate, but %s needs verified peers: "+
				"set --peer-cert-file and --peer-key-file instead of --peer-auto-tls", s.flag)
		}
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
		for _, s := range []struct {
			flag string
			set  bool
		}{
			{"--peer-crl-file", c.PeerCRLFile != ""},
			{"--peer-cert-allowed-cn", len(c.PeerCertAllowedCNs) > 0},
			{"--peer-cert-allowed-hostname", len(c.PeerCertAllowedHostnames) > 0},
		} {
			if s.set {
				warn("%s applies only to outgoing peer connections: incoming ones need no certificate without "+
					"--peer-client-cert-auth and --peer-trusted-ca-file.", s.flag)
			}
		}
	}
	return warnings
}
