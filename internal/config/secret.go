package config

import (
	"net"
	"net/url"
	"slices"
)

// secureDefaults replaces http by https in the URLs that have their default, if there is a secret.
func (c *Config) secureDefaults() {
	if c.SecretFile == "" {
		return
	}
	for name, urls := range map[string]*[]url.URL{
		"listen-client-urls": &c.ListenClientURLs, "advertise-client-urls": &c.AdvertiseClientURLs,
		"listen-peer-urls": &c.ListenPeerURLs, "initial-advertise-peer-urls": &c.InitialAdvertisePeerURLs,
	} {
		if s, _ := lookup(name); !c.given(name) && FormatURLs(*urls) == s.DefaultFor(c.Program) {
			secure := (*urls)[0]
			secure.Scheme = "https"
			*urls = []url.URL{secure}
		}
	}
}

// HasAnonymousPort reports whether a client URL takes anonymous connections: with TLS but without a certificate, or
// without TLS from other machines.
func (c *Config) HasAnonymousPort() bool {
	return slices.ContainsFunc(slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs), func(u url.URL) bool {
		if IsSecure(u) {
			return !c.ClientCertificates()
		}
		return !isSocket(u) && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()
	})
}

// checkSecret refuses settings with which members that have a secret would not trust each other.
func (c *Config) checkSecret() error {
	if c.SecretFile != "" && (c.PeerCertFile != "" || c.PeerClientCertFile != "") && c.PeerTrustedCAFile == "" {
		return valueError("--secret-file is set together with a peer certificate, but --peer-trusted-ca-file is not: " +
			"set it to the CA of that certificate, or leave the certificate out")
	}
	return nil
}

// secretWarnings returns a warning for each setting that does less than its name suggests, because of the secret.
func (c *Config) secretWarnings() (warnings []Warning) {
	if c.ClientCertUser == "uri" && !c.ClientCertAuth {
		warnings = append(warnings, "--client-cert-user=uri is ignored: without --client-cert-auth, the certificates of --trusted-ca-file do not identify users.")
	}
	if c.SecretFile == "" {
		if c.AllowAnonymous {
			warnings = append(warnings, "--allow-anonymous is ignored without --secret-file.")
		}
		return warnings
	}
	if c.AllowAnonymous && !c.HasAnonymousPort() {
		warnings = append(warnings, "--allow-anonymous is ignored: clients need a certificate at every URL with TLS, "+
			"and other machines reach none without TLS. See --client-cert-auth.")
	}
	if len(c.ClientCertAllowedHostnames) > 0 {
		warnings = append(warnings, "--client-cert-allowed-hostname does not apply to certificates from --secret-file.")
	}
	if len(c.PeerCertAllowedCNs)+len(c.PeerCertAllowedHostnames) > 0 {
		warnings = append(warnings, "--peer-cert-allowed-cn and --peer-cert-allowed-hostname do not apply to certificates from --secret-file.")
	}
	return warnings
}
