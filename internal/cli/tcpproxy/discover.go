package tcpproxy

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"

	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/tlsconf"
)

// Discovery has the settings to find endpoints in DNS, and the endpoints to use otherwise.
type Discovery struct {
	Domain   string // --discovery-srv; empty means no DNS
	Service  string // --discovery-srv-name
	Insecure bool   // accept all endpoints from DNS; otherwise only reachable ones with https
	CAFile   string // only read: the library connects to each endpoint without a TLS handshake
	Given    []string
}

// Find returns endpoints as URLs or host:port. If they come from DNS, records has their SRV records in the same order.
func (d Discovery) Find(logger *zap.Logger) (endpoints []string, records []*net.SRV, err error) {
	if d.CAFile != "" {
		logger.Warn("--trusted-ca-file has no effect: discovery checks no certificates, so clients must verify the members themselves")
	}
	if d.Domain == "" {
		return d.Given, nil, nil
	}
	found, err := connect.FromDNS(d.Domain, d.Service)
	if err != nil {
		return nil, nil, fmt.Errorf("look for the SRV records of %s: %w", d.Domain, err)
	}
	logger.Info("discovered cluster from SRV", zap.String("srv-server", d.Domain), zap.Strings("endpoints", found.Endpoints))
	if d.Insecure {
		return found.Endpoints, found.SRVs, nil
	}
	if _, err := tlsconf.New(tlsconf.Options{FS: vfs.Default, TrustedCAFile: d.CAFile}); err != nil { // etcd refuses such a file too
		return nil, nil, err
	}
	secure, err := transport.ValidateSecureEndpoints(transport.TLSInfo{ServerName: d.Domain}, found.Endpoints)
	if err != nil {
		logger.Warn("failed to validate discovered endpoints", zap.String("srv-server", d.Domain), zap.Strings("endpoints", found.Endpoints), zap.Error(err))
	}
	for i, endpoint := range found.Endpoints {
		if slices.Contains(secure, endpoint) {
			endpoints, records = append(endpoints, endpoint), append(records, found.SRVs[i])

		}
	}
	if len(endpoints) == 0 {
		return d.Given, nil, nil
	}
	return endpoints, records, nil
}

// Targets returns the addresses to forward connections to: those of the SRV
// records with their priorities and weights, or without records those of the
// endpoints.
func Targets(endpoints []string, records []*net.SRV) ([]Target, error) {
	var targets []Target
	for _, r := range records {
		targets = append(targets, Target{net.JoinHostPort(r.Target, strconv.Itoa(int(r.Port))), r.Priority, r.Weight})
	}
	if len(records) > 0 {
		return targets, nil
	}
	for _, endpoint := range endpoints {
		address := strings.TrimSpace(endpoint)
		if _, after, ok := strings.Cut(address, "://"); ok {
			address, _, _ = strings.Cut(after, "/")
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, fmt.Errorf("error parsing endpoint %q: give host:port, or a URL with both", endpoint)
		}
		targets = append(targets, Target{Address: address})
	}
	if len(targets) == 0 {
		return nil, errors.New("no endpoints found")
	}
	return targets, nil
}

// checkNoLoop refuses a target that is the listener itself, under any host name.
func checkNoLoop(listen string, targets []Target) error {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return fmt.Errorf("failed to validate listen address %s: give host:port", listen)
	}
	own, err := net.LookupHost(cmp.Or(host, "localhost"))
	if err != nil {
		return fmt.Errorf("failed to resolve listen host %s: %w", host, err)
	}
	for _, t := range targets {
		targetHost, targetPort, _ := net.SplitHostPort(t.Address) // Targets has checked it
		addresses, err := net.LookupHost(cmp.Or(targetHost, "localhost"))
		if err != nil {
			return fmt.Errorf("failed to resolve endpoint host %s: %w", targetHost, err)
		}
		for _, a := range addresses {
			if targetPort == port && slices.Contains(own, a) {
				return fmt.Errorf("SRV or endpoint (%s->%s:%s) should not resolve to the gateway listen addr (%s)", t.Address, a, port, listen)
			}
		}
	}
	return nil
}
