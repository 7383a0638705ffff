package tlsconf

import (
	"crypto/tls"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/testkit/servertest"
)

// A refusal has its reason, and the client's name only if a trusted CA has signed it.
func TestRefusalNamesOnlyTrustedCertificates(t *testing.T) {
	f, ca, other := files{t, vfs.NewMem()}, servertest.NewAuthority(t), servertest.NewAuthority(t)
	revoked := ca.Issue(servertest.Leaf{Name: "old"})
	expired := servertest.Leaf{Name: "shop", Expired: true}
	f.pair(ca.Issue(servertest.Leaf{Name: "server", Hosts: []string{"h"}}))
	f.write("ca.crt", ca.PEM)
	f.write("crl", ca.Revoke())
	b := mustNew(t, Options{FS: f.fs, CertFile: "s.crt", KeyFile: "s.key", ClientCertificates: true,
		TrustedCAFile: "ca.crt", CRLFile: "crl"})
	before := b.Revocations()
	f.write("crl", ca.Revoke(revoked))
	stranger := ca.Client(other.Issue(expired))
	if shown := stranger.Certificates; shown != nil { // Go would not show it to a server that names another CA
		stranger.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &shown[0], nil
		}
	}
	for want, client := range map[string]*tls.Config{
		"the certificate has expired: shop":          ca.Client(ca.Issue(expired)),
		"the certificate is revoked: old":            ca.Client(revoked),
		"no trusted CA has signed the certificate: ": stranger,
		"the client has no certificate: ":            {RootCAs: stranger.RootCAs},
	} {
		_, err, _ := handshake(t, b.ServerConfig(), named(client, "h"))
		if reason, name := b.Refusal(err); reason+": "+name != want {
			t.Errorf("%v is %q of %q, want %q", err, reason, name, want)
		}
	}
	if reason, _ := b.Refusal(io.EOF); reason != "" {
		t.Errorf("a port scan counts as %q", reason)
	}
	if got := fmt.Sprint(b.Revocations().Since(before)); got != "[1 more certificate]" {
		t.Error(got)
	}
}

// A certificate from the secret is named, also if it has no user.
func TestRefusalNamesCertificatesOfSecret(t *testing.T) {
	s := NewSecrets()
	b, _ := inRole(t, AsClientPort, s.Text())
	for _, user := range []bool{true, false} {
		expired := s.client(s.newest(), "shop", user, fromNow(-time.Hour))
		client, _ := issued(t, s, "unused", Year)
		client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &expired, nil
		}
		_, err, _ := handshake(t, b.ServerConfig(), client)
		if reason, name := b.Refusal(err); reason != "the certificate has expired" || name != "shop" {
			t.Errorf("with user=%v, %v is %q of %q", user, err, reason, name)
		}
	}
}
