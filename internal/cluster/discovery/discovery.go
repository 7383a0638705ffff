// Package discovery finds the first members of a new cluster, in the SRV records of a DNS domain or
// through another, existing cluster. Its result replaces --initial-cluster.
//
// Invariants:
//
//	D1  All members of the new cluster get the same peer URLs in the same spelling, because ids
//	    are hashes of them. So the URLs are those of the records, and not resolved addresses.
//	D2  A member that is not in the result is refused. It never creates a smaller cluster.
//	D3  Names are resolved only to compare URLs that should be the same but are spelled
//	    differently.
//
// Use:
//
//	members, err := discovery.FromDNS(ctx, net.DefaultResolver, discovery.DNS{Domain: "example.com", Self: me})
//	members, err := discovery.Register(ctx, discovery.Registry{Endpoints: …, Token: …}, id, me)
package discovery

import (
	"context"
	"errors"
	"net"
)

// Resolver makes DNS lookups. *net.Resolver implements it.
type Resolver interface {
	LookupSRV(ctx context.Context, service, proto, name string) (cname string, addrs []*net.SRV, err error)
	LookupIPAddr(ctx context.Context, host string) ([]net.IPAddr, error)
}

// Errors of this package. They are wrapped in a sentence that says what to do. Other errors are
// failures of the network.
var (
	// ErrNotListed means that this member is not among the members found.
	ErrNotListed = errors.New("this member is not among those that were discovered")
	// ErrNoMembers means that no members were found.
	ErrNoMembers = errors.New("no members were discovered")
	// ErrSize means that the endpoints do not have the size of the new cluster, or that it is not a number.
	ErrSize = errors.New("the size of the new cluster is not known")
	// ErrFull means that all places in the new cluster were taken before this member registered.
	ErrFull = errors.New("the new cluster is full")
	// ErrMembers means that the registered members cannot form a cluster, because two share a name or a URL.
	ErrMembers = errors.New("the members that were discovered do not form a valid cluster")
)
