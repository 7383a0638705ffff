package daemon

import (
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"

	"go.uber.org/zap"

	"holdfast/internal/config"
	"holdfast/internal/lib/tlsconf"
)

// prepareForPeers loads the certificates for connections between members, unless they are loaded.
// With --peer-auto-tls, it creates one in the data directory, which must be open.
func (cs *certificates) prepareForPeers() (err error) {
	c := cs.config
	if cs.peer != nil || !peersUseTLS(c) {
		return nil
	}
	hosts, wildcard := certificateHosts(c.ListenPeerURLs, c.InitialAdvertisePeerURLs)
	secretHosts := slices.Concat(hosts, ownHosts(c))
	if wildcard {
		addresses, _ := tlsconf.OwnAddresses() // the advertised hosts usually suffice
		secretHosts = append(secretHosts, addresses...)
	}
	cert, key := c.PeerCertFile, c.PeerKeyFile
	if cert == "" && c.PeerAutoTLS && c.SecretFile == "" {
		made := cs.selfSigned("peer", hosts)
		if wildcard {
			cs.addOwnNames(&made, "--initial-advertise-peer-urls")
		}
		var fresh bool
		if cert, key, fresh, err = made.Make(); err != nil {
			return fmt.Errorf("--peer-auto-tls: %w", err)
		}
		cs.startRenewing(made, "other members", cert)
		if fresh {
			cs.logger.Info("generated a self-signed peer certificate",
				zap.String("cert-file", cert), zap.Strings("hosts", hosts))
		}
	}
	cs.peer, err = cs.load(tlsconf.Options{
		CertFile:           cert,
		KeyFile:            key,
		CallCertFile:       c.PeerClientCertFile,
		CallKeyFile:        c.PeerClientKeyFile,
		ClientCertificates: c.PeerClientCertificates(),
		TrustedCAFile:      c.PeerTrustedCAFile,
		CRLFile:            c.PeerCRLFile,
		Role:               tlsconf.AsPeer,
		Hosts:              secretHosts,
		AllowedNames:       c.PeerCertAllowedHostnames,
		AllowedCommonNames: c.PeerCertAllowedCNs,
		CheckAddresses:     !c.PeerSkipClientSANVerification,
		TrustServers:       c.MakesPeerCertificate(),
		Logger:             cs.logger.Named("peer-tls"),
	}, "--peer-cert-file, --peer-key-file, --peer-trusted-ca-file and --peer-crl-file")
	return err
}

// peersUseTLS reports whether connections to or from other members may use TLS. Members that join
// later are unknown here, so a configured certificate is sufficient.
func peersUseTLS(c *Config) bool {
	secure := func(urls []url.URL) bool { return slices.ContainsFunc(urls, config.IsSecure) }
	return c.SecretFile != "" || c.PeerCertFile != "" || c.PeerClientCertFile != "" || c.PeerAutoTLS || c.PeerTrustedCAFile != "" || c.DiscoverySRV != "" ||
		secure(c.ListenPeerURLs) || slices.ContainsFunc(c.InitialCluster, func(i config.InitialMember) bool { return secure(i.PeerURLs) })
}

// peerClientTLS returns a function that returns the TLS configuration for connections to a host, or nil without TLS.
func (cs *certificates) peerClientTLS() func(host string) *tls.Config {
	if cs.peer == nil {
		return nil
	}
	return func(host string) *tls.Config {
		if cs.config.DiscoverySRV != "" && cs.config.PeerTrustedCAFile == "" && cs.config.SecretFile == "" {
			// Like etcd, require a certificate for the domain if the members come from its records.
			host = cs.config.DiscoverySRV
		}
		return cs.peer.ClientConfig(host)
	}
}
