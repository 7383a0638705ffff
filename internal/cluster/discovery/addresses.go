package discovery

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"holdfast/internal/config"
	"holdfast/internal/lib/throttle"
)

// retryInterval is the time before a failed lookup is repeated. The name servers of container
// platforms know a machine only some seconds after its start.
const retryInterval = time.Second

// Difference returns a clause that says why two lists of URLs do not have the same addresses, or an
// empty string if they do. The order does not matter. Only names that differ are resolved (D3).
// Failed lookups are repeated until ctx ends.
func Difference(ctx context.Context, r Resolver, listed, advertised []url.URL) string {
	onlyListed, onlyAdvertised := without(listed, advertised), without(advertised, listed)
	if len(listed) != len(advertised) {
		return fmt.Sprintf("one list has %d and the other %d", len(listed), len(advertised))
	}
	for _, u := range onlyListed {
		i := slices.IndexFunc(onlyAdvertised, func(other url.URL) bool { return sameAddress(ctx, r, u, other) })
		if i < 0 {
			return fmt.Sprintf("%s is not the address of %s", u.String(), join(onlyAdvertised))
		}
		onlyAdvertised = slices.Delete(onlyAdvertised, i, i+1)
	}
	return ""
}

// without returns the URLs of a that are not in b in the same spelling.
func without(a, b []url.URL) []url.URL {
	return slices.DeleteFunc(slices.Clone(a), func(u url.URL) bool { return slices.Contains(config.URLStrings(b), u.String()) })
}

// sameAddress reports whether two URLs have the same scheme and port and a common IP address.
func sameAddress(ctx context.Context, r Resolver, a, b url.URL) bool {
	if a.Scheme != b.Scheme || a.Port() != b.Port() || isSocket(a) {
		return false
	}
	if strings.EqualFold(a.Hostname(), b.Hostname()) {
		return true
	}
	ipsOfA := resolveWithRetry(ctx, r, a.Hostname())
	if len(ipsOfA) == 0 {
		return false
	}
	return slices.ContainsFunc(resolveWithRetry(ctx, r, b.Hostname()), func(ip net.IP) bool {
		return slices.ContainsFunc(ipsOfA, ip.Equal)
	})
}

func isSocket(u url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

// resolveWithRetry returns the addresses of a host. It repeats failed lookups, and returns none if ctx ends.
func resolveWithRetry(ctx context.Context, r Resolver, host string) []net.IP {
	for {
		ips, err := resolve(ctx, r, host)
		if err == nil && len(ips) > 0 {
			return ips
		}
		if !throttle.Sleep(ctx, retryInterval) {
			return nil
		}
	}
}

// resolve makes one lookup. It returns IP addresses unchanged. For localhost it makes no lookup,
// because some name servers do not know it.
func resolve(ctx context.Context, r Resolver, host string) ([]net.IP, error) {
	if ip := net.ParseIP(host); ip != nil {
		return []net.IP{ip}, nil
	}
	if host == "localhost" {
		return []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}, nil
	}
	found, err := r.LookupIPAddr(ctx, host)
	ips := make([]net.IP, len(found))
	for i, a := range found {
		ips[i] = a.IP
	}
	return ips, err
}

func join(urls []url.URL) string { return strings.Join(config.URLStrings(urls), ", ") }
