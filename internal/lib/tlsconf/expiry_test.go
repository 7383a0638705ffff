package tlsconf

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"
)

// The CA that is reported is the first whose expiry breaks connections.
func TestExpiryOfAuthorities(t *testing.T) {
	key := func(name string) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name)) }
	cert := func(name, issuer string, year int) []byte {
		c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Date(year, 6, 1, 0, 0, 0, 0, time.UTC), IsCA: true, BasicConstraintsValid: true}
		der := must(x509.CreateCertificate(rand.Reader, c, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, key(name).Public(), key(issuer)))
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	leaf, root := cert("leaf", "root", 2050), cert("root", "root", 2040)
	for name, c := range map[string]struct {
		own, trusted []byte
		year         int
	}{
		"its root":         {leaf, root, 2040},
		"unused ones":      {leaf, slices.Concat(cert("old", "old", 2001), root, cert("new", "new", 2060)), 2040},
		"a renewed root":   {leaf, slices.Concat(root, cert("root", "root", 2045)), 2045},
		"an intermediate":  {slices.Concat(cert("leaf", "middle", 2050), cert("middle", "root", 2035)), root, 2035},
		"only for clients": {leaf, cert("clients", "clients", 2033), 2033},
		"none":             {leaf, nil, 1},
	} {
		if got := expiries(contents{certFile: c.own, caFile: c.trusted}); got["-ca"].Year() != c.year || got[""].Year() != 2050 {
			t.Errorf("%s: got %v, want the year %d", name, got, c.year)
		}
	}
}

// silentDNS responds only to the lookup of m.example.
type silentDNS struct{}

func (s silentDNS) LookupAddr(ctx context.Context, address string) ([]string, error) {
	return s.LookupHost(ctx, address)
}

func (silentDNS) LookupHost(ctx context.Context, host string) ([]string, error) {
	if host == "m.example" && ctx.Err() == nil {
		return []string{"127.0.0.1"}, nil
	}
	<-ctx.Done()
	return nil, errors.New("no response")
}

// Lookups without a response do not keep a member out whose name resolves.
func TestSilentLookups(t *testing.T) {
	b := &Builder{resolver: silentDNS{}}
	if ok, err := b.hasName(t.Context(), &x509.Certificate{DNSNames: []string{"silent.example", "m.example"}}, "127.0.0.1"); !ok {
		t.Error(err)
	}
}
