package tlsconf

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// side is the side whose certificate is checked.
type side string

const (
	clientSide side = "client"
	serverSide side = "server"
	otherSide  side = "other side"
)

// verify makes the checks that crypto/tls does not make: for revoked certificates and for allowed
// names (T3). It runs in every handshake, whatever protocol follows. m has the loaded revocation lists.
func (b *Builder) verify(m *material, s tls.ConnectionState, of side) error {
	if len(s.PeerCertificates) == 0 {
		return nil // crypto/tls has checked that no certificate is required
	}
	leaf := s.PeerCertificates[0]
	if err := m.checkRevoked(of, s.PeerCertificates, s.VerifiedChains); err != nil {
		return refusedError{err, "the certificate is revoked", leaf}
	}
	if err := b.checkNames(leaf, of); err != nil && !m.fromSecret(s.VerifiedChains) {
		return refusedError{err, "the certificate has none of the allowed names", leaf}
	}
	return nil
}

func (b *Builder) checkNames(leaf *x509.Certificate, of side) error {
	validFor := func(name string) bool { return leaf.VerifyHostname(name) == nil }
	if len(b.o.AllowedNames) > 0 && !slices.ContainsFunc(b.o.AllowedNames, validFor) {
		return fmt.Errorf("the %s's certificate (%s) has none of the allowed names: %s", of, describe(leaf), strings.Join(b.o.AllowedNames, ", "))
	}
	if len(b.o.AllowedCommonNames) > 0 && !slices.Contains(b.o.AllowedCommonNames, leaf.Subject.CommonName) {
		return fmt.Errorf("the %s's certificate (%s) has none of the allowed common names: %s", of, describe(leaf), strings.Join(b.o.AllowedCommonNames, ", "))
	}
	return nil
}

// resolver has the DNS lookups that checkAddress needs. *net.Resolver implements it.
type resolver interface {
	LookupAddr(ctx context.Context, address string) (names []string, err error)
	LookupHost(ctx context.Context, host string) (addresses []string, err error)
}

// lookupTimeout limits the time for looking up the names of a client.
const lookupTimeout = 3 * time.Second

// maxLookups limits the lookups that run at a time for one client.
const maxLookups = 8

// checkAddress returns an error if the client's certificate has hosts or IP addresses, but none that matches the
// client's address. The address matches if it is in the certificate, if it resolves to a name in the certificate, or if
// such a name resolves to the address. As in etcd, a certificate without hosts and addresses is valid from anywhere.
// Clients that do not connect over IP are not checked.
func (b *Builder) checkAddress(ctx context.Context, s tls.ConnectionState, from net.Addr) error {
	tcp, ok := from.(*net.TCPAddr)
	if len(s.PeerCertificates) == 0 || !ok {
		return nil
	}
	leaf := s.PeerCertificates[0]
	if len(leaf.IPAddresses) == 0 && len(leaf.DNSNames) == 0 {
		return nil
	}
	address := tcp.IP.String()
	if len(leaf.IPAddresses) > 0 && leaf.VerifyHostname(address) == nil {
		return nil
	}
	failed := error(nil)
	if len(leaf.DNSNames) > 0 {
		if ok, failed = b.hasName(ctx, leaf, address); ok {
			return nil
		}
	}
	refusal := fmt.Errorf("the client comes from %s, which its certificate (%s) does not name; it names %s", address, describe(leaf), strings.Join(HostsOf(leaf), ", "))
	if failed != nil {
		return fmt.Errorf("%w (looking the names up: %w)", refusal, failed)
	}
	return refusal
}

// hasName reports whether a DNS name in the certificate belongs to the address: by a reverse lookup, which may match a
// wildcard, or by resolving each name. The error is that of a failed lookup, if nothing matched.
// The lookups run side by side, so that one without a response does not use up the time of the others.
func (b *Builder) hasName(ctx context.Context, leaf *x509.Certificate, address string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var found atomic.Bool
	var lookups errgroup.Group
	lookups.SetLimit(maxLookups)
	start := func(lookup func(context.Context, string) ([]string, error), query string, matches func(string) bool) {
		lookups.Go(func() error {
			answers, err := lookup(ctx, query)
			if slices.ContainsFunc(answers, matches) {
				found.Store(true)
				cancel()
			}
			return err
		})
	}
	start(b.resolver.LookupAddr, address, func(name string) bool {
		name = strings.TrimSuffix(name, ".")
		return slices.ContainsFunc(leaf.DNSNames, func(dns string) bool {
			return dns == name || strings.HasPrefix(dns, "*.") && strings.HasSuffix(name, dns[1:])
		})
	})
	for _, dns := range leaf.DNSNames {
		if !strings.HasPrefix(dns, "*") {
			start(b.resolver.LookupHost, dns, func(a string) bool { return a == address })
		}
	}
	failed := lookups.Wait()
	return found.Load(), failed
}

// HostsOf returns the names and addresses for which a certificate is valid.
func HostsOf(leaf *x509.Certificate) []string {
	hosts := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}
