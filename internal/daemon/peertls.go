package daemon

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"

	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/tlsconf"
)

// preparePeerTLS loads the certificates for connections between members, unless they are loaded.
// With --peer-auto-tls, it creates one in the data directory, which must be open.
func (m *Member) preparePeerTLS() error {
	c := &m.config
	if m.peerTLS != nil || !m.peersUseTLS() {
		return nil
	}
	hosts, everywhere := certificateHosts(c.ListenPeerURLs, c.InitialAdvertisePeerURLs)
	secretHosts := slices.Concat(hosts, m.ownHosts())
	if everywhere {
		addresses, _ := tlsconf.OwnAddresses() // the advertised hosts usually suffice
		secretHosts = append(secretHosts, addresses...)
	}
	cert, key := c.PeerCertFile, c.PeerKeyFile
	if cert == "" && c.PeerAutoTLS && c.SecretFile == "" {
		made := tlsconf.SelfSigned{
			FS:    m.fs,
			Dir:   m.fs.PathJoin(c.DataDir, "fixtures", "peer"),
			Chmod: wiring.Modes(m.fs).Set,
			Hosts: hosts,
			Valid: m.certificateLife(),
		}
		if everywhere {
			m.addOwnNames(&made, "--initial-advertise-peer-urls")
		}
		var err error
		var fresh bool
		if cert, key, fresh, err = made.Make(); err != nil {
			return fmt.Errorf("--peer-auto-tls: %w", err)
		}
		m.startRenewing(made, "other members", cert)
		if fresh {
			m.logger.Info("generated a self-signed peer certificate", zap.String("cert-file", cert), zap.Strings("hosts", hosts))
		}
	}
	oldest, newest := c.TLSVersions()
	var err error
	m.peerTLS, err = tlsconf.New(tlsconf.Options{
		FS:                 m.fs,
		CertFile:           cert,
		KeyFile:            key,
		CallCertFile:       c.PeerClientCertFile,
		CallKeyFile:        c.PeerClientKeyFile,
		ClientCertificates: c.PeerClientCertificates(),
		TrustedCAFile:      c.PeerTrustedCAFile,
		CRLFile:            c.PeerCRLFile,
		SecretFile:         c.SecretFile,
		Role:               tlsconf.AsPeer,
		Hosts:              secretHosts,
		AllowedNames:       c.PeerCertAllowedHostnames,
		AllowedCommonNames: c.PeerCertAllowedCNs,
		CheckAddresses:     !c.PeerSkipClientSANVerification,
		TrustServers:       c.MakesPeerCertificate(),
		MinVersion:         oldest,
		MaxVersion:         newest,
		CipherSuites:       c.CipherSuiteIDs(),
		Logger:             m.logger.Named("peer-tls"),
	})
	if err != nil {
		return fmt.Errorf("%w; check %s--peer-cert-file, --peer-key-file, --peer-trusted-ca-file and --peer-crl-file", err, m.secretFlag())
	}
	m.closeRevoked(m.peerTLS)
	return nil
}

// peersUseTLS reports whether connections to or from other members may use TLS. Members that join
// later are unknown here, so a configured certificate is sufficient.
func (m *Member) peersUseTLS() bool {
	c := &m.config
	secure := func(urls []url.URL) bool { return slices.ContainsFunc(urls, config.IsSecure) }
	return c.SecretFile != "" || c.PeerCertFile != "" || c.PeerClientCertFile != "" || c.PeerAutoTLS || c.PeerTrustedCAFile != "" || c.DiscoverySRV != "" ||
		secure(c.ListenPeerURLs) || slices.ContainsFunc(c.InitialCluster, func(i config.InitialMember) bool { return secure(i.PeerURLs) })
}

// peerClientTLS returns a function that returns the TLS configuration for connections to a host, or nil without TLS.
func (m *Member) peerClientTLS() func(host string) *tls.Config {
	if m.peerTLS == nil {
		return nil
	}
	return func(host string) *tls.Config {
		if m.config.DiscoverySRV != "" && m.config.PeerTrustedCAFile == "" && m.config.SecretFile == "" {
			host = m.config.DiscoverySRV // like etcd, which requires a certificate for the domain if the members come from its records
		}
		return m.peerTLS.ClientConfig(host)
	}
}

// peerServerTLS returns the TLS configuration of the peer ports.
func (m *Member) peerServerTLS() *tls.Config { return m.peerTLS.ServerConfig("http/1.1") }
