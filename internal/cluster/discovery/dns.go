package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/config"
)

// DNS are the settings for FromDNS.
type DNS struct {
	Domain string // domain with the records
	Suffix string // appended to the names of the services, after a dash; may be empty
	// Self is the calling member. Its advertised peer URLs identify it among the records.
	Self config.InitialMember
}

// The services whose records list the members, with etcd's names, and the schemes of their URLs. Both are looked up.
var services = []struct{ name, scheme string }{
	{"etcd-server-ssl", "https"},
	{"etcd-server", "http"},
}

// notOffered is the target of an SRV record for a service that the domain does not offer (RFC 2782).
const notOffered = "."

// FromDNS returns the members in the SRV records of a domain, ordered by name. Each record is a member, but all records
// that lead to the calling member are one member. The others get numbers as names, because records have no names; a
// member announces its own name when it runs. A service that the domain does not offer has no members.
func FromDNS(ctx context.Context, r Resolver, d DNS) ([]config.InitialMember, error) {
	own, failures := ownAddresses(ctx, r, d.Self.PeerURLs)
	var others []url.URL
	incomplete := false // a lookup has failed, so a member may be missing
	me := config.InitialMember{Name: d.Self.Name}
	for _, s := range services {
		service := s.name
		if d.Suffix != "" {
			service += "-" + d.Suffix
		}
		_, records, err := r.LookupSRV(ctx, service, "tcp", d.Domain)
		if err != nil {
			dns, ok := errors.AsType[*net.DNSError](err)
			incomplete = incomplete || !ok || !dns.IsNotFound
			failures = append(failures, fmt.Errorf("look up _%s._tcp.%s: %w", service, d.Domain, err))
			continue
		}
		for _, record := range records {
			if record.Target == notOffered {
				failures = append(failures, fmt.Errorf("_%s._tcp.%s says that the service is not offered", service, d.Domain))
				continue
			}
			host, port := strings.TrimSuffix(record.Target, "."), strconv.Itoa(int(record.Port))
			u := url.URL{Scheme: s.scheme, Host: net.JoinHostPort(host, port)}
			ownURL, err := own.has(ctx, r, host, port)
			switch {
			case err != nil:
				incomplete = true
				failures = append(failures, fmt.Errorf("resolve %s, which _%s._tcp.%s names: %w", host, service, d.Domain, err))
			case ownURL == nil:
				others = append(others, u)
			case ownURL.Scheme != s.scheme:
				failures = append(failures, fmt.Errorf("_%s._tcp.%s lists %s, but this member advertises %s", service, d.Domain, u.String(), ownURL.String()))
			default:
				me.PeerURLs = append(me.PeerURLs, u)
			}
		}
	}
	switch {
	case len(me.PeerURLs) == 0 && len(others) == 0:
		return nil, operatorErrorf(ErrNoMembers, "no SRV record of %s names a member of the new cluster%s; check --discovery-srv and "+
			"--discovery-srv-name, and the records _etcd-server._tcp and _etcd-server-ssl._tcp of the domain", d.Domain, formatCauses(failures))
	case len(me.PeerURLs) == 0:
		return nil, operatorErrorf(ErrNotListed, "the SRV records of %s name %s, but none resolves to this member, which advertises %s%s; "+
			"add a record for it or correct --initial-advertise-peer-urls", d.Domain, join(others), join(d.Self.PeerURLs), formatCauses(failures))
	case incomplete:
		// A member that left out an unresolved record would create another cluster than the others (D2).
		return nil, operatorErrorf(ErrMembers, "not every SRV record of %s resolves to a member%s; start again when the name server knows all of them", d.Domain, formatCauses(failures))
	}
	return nameByNumber(me, others), nil
}

// nameByNumber names the other members by numbers, in the order of their URLs, and adds the calling member.
func nameByNumber(me config.InitialMember, others []url.URL) []config.InitialMember {
	others, me.PeerURLs = config.SortURLs(others), config.SortURLs(me.PeerURLs)
	members := []config.InitialMember{me}
	next := 0
	for _, u := range others {
		if strconv.Itoa(next) == me.Name {
			next++
		}
		members = append(members, config.InitialMember{Name: strconv.Itoa(next), PeerURLs: []url.URL{u}})
		next++
	}
	slices.SortFunc(members, func(a, b config.InitialMember) int { return strings.Compare(a.Name, b.Name) })
	return members
}

// addresses are the advertised URLs of the calling member with their resolved addresses.
type addresses []address

type address struct {
	url url.URL
	ips []net.IP
}

// ownAddresses resolves this member's URLs, so that a record under another host name is recognised as its own.
func ownAddresses(ctx context.Context, r Resolver, urls []url.URL) (own addresses, failures []error) {
	for _, u := range urls {
		a := address{url: u}
		if !isSocket(u) {
			var err error
			if a.ips, err = resolve(ctx, r, u.Hostname()); err != nil {
				failures = append(failures, fmt.Errorf("resolve %s, which this member advertises: %w", u.Hostname(), err))
			}
		}
		own = append(own, a)
	}
	return own, failures
}

// has returns the URL of the calling member to which a record leads, or nil if the record belongs
// to another member. If the record has the same host name as the URL, no lookup is necessary.
func (own addresses) has(ctx context.Context, r Resolver, host, port string) (*url.URL, error) {
	for i := range own {
		if own[i].url.Port() == port && strings.EqualFold(own[i].url.Hostname(), host) {
			return &own[i].url, nil
		}
	}
	ips, err := resolve(ctx, r, host)
	if err != nil {
		return nil, err
	}
	for i := range own {
		if own[i].url.Port() == port && slices.ContainsFunc(own[i].ips, func(ip net.IP) bool { return slices.ContainsFunc(ips, ip.Equal) }) {
			return &own[i].url, nil
		}
	}
	return nil, nil
}

// operatorError is a sentence for the operator that wraps an error of this package.
type operatorError struct {
	kind error
	text string
}

func (r *operatorError) Error() string { return r.text }
func (r *operatorError) Unwrap() error { return r.kind }

func operatorErrorf(kind error, format string, args ...any) error {
	return &operatorError{kind: kind, text: fmt.Sprintf(format, args...)}
}

// formatCauses returns the errors in parentheses, as an addition to a sentence.
func formatCauses(failures []error) string {
	if len(failures) == 0 {
		return ""
	}
	texts := make([]string, len(failures))
	for i, err := range failures {
		texts[i] = err.Error()
	}
	return " (" + strings.Join(texts, "; ") + ")"
}
