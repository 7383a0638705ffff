package tlsconf

import (
	"encoding/pem"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"holdfast/internal/testkit/servertest"
)

// Revoked clients are refused with each of two lists, in every format and in both files. A file
// with a part that cannot be read is refused completely.
func TestRevokedHoweverSaved(t *testing.T) {
	f := files{t, vfs.NewMem()}
	ca := servertest.NewAuthority(t)
	revoked := []servertest.Pair{ca.Issue(servertest.Leaf{Name: "first"}), ca.Issue(servertest.Leaf{Name: "second"})}
	good := ca.Issue(servertest.Leaf{Name: "good"})
	f.pair(ca.Issue(servertest.Leaf{Name: "server", Hosts: []string{"h"}}))
	lists := ""
	for _, p := range revoked {
		lists += string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: ca.Revoke(p)}))
	}
	o := Options{FS: f.fs, CertFile: "s.crt", KeyFile: "s.key", ClientCertificates: true, TrustedCAFile: "ca.crt", CRLFile: "crl"}
	expect := func(what string, b *Builder) {
		t.Helper()
		for _, p := range revoked {
			if _, err, _ := handshake(t, b.ServerConfig(), named(ca.Client(p), "h")); err == nil || !strings.Contains(err.Error(), "is revoked") {
				t.Errorf("%s: a revoked client comes in: %v", what, err)
			}
		}
		if _, err, _ := handshake(t, b.ServerConfig(), named(ca.Client(good), "h")); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	f.write("ca.crt", ca.PEM)
	for what, file := range map[string]string{
		"as written":          lists,
		"a byte-order mark":   "\uFEFF" + lists,
		"CR LF":               strings.ReplaceAll(lists, "\n", "\r\n"),
		"no line end between": strings.Replace(lists, "-----\n-----BEGIN", "----------BEGIN", 1),
	} {
		f.write("crl", []byte(file))
		expect(what, mustNew(t, o))
	}
	core, logged := observer.New(zap.WarnLevel)
	o.Logger = zap.New(core)
	b := mustNew(t, o)
	for i, file := range []string{lists[:len(lists)-9], strings.Replace(lists, "BEGIN X509", "BEGIN X590", 1), "\uFEFF"} {
		f.write("crl", []byte(file))
		expect("a file that is broken while the member runs", b)
		if all := logged.All(); len(all) != i+1 || !strings.Contains(fmt.Sprint(all[i].ContextMap()["error"]), "the revocation list crl: ") {
			t.Errorf("the log does not say once which file is broken: %v", all)
		}
		if _, err := New(o); err == nil || !strings.Contains(err.Error(), "the revocation list crl: ") {
			t.Errorf("%.20q is taken at the start: %v", file, err)
		}
	}
	o.CRLFile = ""
	f.write("ca.crt", []byte("\uFEFF"+string(ca.PEM)+lists))
	expect("lists beside the authority", mustNew(t, o))
}

// All authorities in a file are used, and one that cannot be read is an error.
func TestAuthoritiesAreReadWhole(t *testing.T) {
	f := files{t, vfs.NewMem()}
	first, second := servertest.NewAuthority(t), servertest.NewAuthority(t)
	f.pair(first.Issue(servertest.Leaf{Hosts: []string{"h"}}))
	o := Options{FS: f.fs, CertFile: "s.crt", KeyFile: "s.key", ClientCertificates: true, TrustedCAFile: "ca.crt"}
	f.write("ca.crt", []byte("\uFEFF"+strings.TrimSpace(string(first.PEM))+string(second.PEM)))
	for _, ca := range []*servertest.Authority{first, second} {
		client := named(first.Client(), "h")
		client.Certificates = ca.Client(ca.Issue(servertest.Leaf{Name: "x"})).Certificates
		if _, err, _ := handshake(t, mustNew(t, o).ServerConfig(), client); err != nil {
			t.Error(err)
		}
	}
	f.write("ca.crt", append(first.PEM, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte{0x30, 0}})...))
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "ca.crt: its block 2 (CERTIFICATE) cannot be read") {
		t.Errorf("a file with a certificate that cannot be read: %v", err)
	}
	// DER is accepted too, because Windows exports it.
	block, _ := pem.Decode(second.PEM)
	f.write("ca.crt", block.Bytes)
	mustNew(t, o)
}

// Clients read files like members, and can read from a pipe, which has its content only once.
func TestClientFiles(t *testing.T) {
	ca := servertest.NewAuthority(t)
	f := files{t, vfs.NewMem()}
	f.pair(ca.Issue(servertest.Leaf{Hosts: []string{"h"}}))
	server := mustNew(t, Options{FS: f.fs, CertFile: "s.crt", KeyFile: "s.key"}).ServerConfig()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := w.Write(append([]byte("\uFEFF"), ca.PEM...)); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	core, logged := observer.New(zap.WarnLevel)
	spec := &clientv3.ConfigSpec{Secure: &clientv3.SecureConfig{Cacert: fmt.Sprintf("/dev/fd/%d", r.Fd())}}
	c, err := NewClientConfig(spec, zap.New(core))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := handshake(t, server, named(c.TLS, "h")); err != nil || logged.Len() > 0 {
		t.Errorf("%v; %v", err, logged.All())
	}
	broken := servertest.WriteFile(t, t.TempDir(), "ca.crt", append(ca.PEM, ca.PEM[:99]...))
	spec.Secure.Cacert = broken
	if _, err := NewClientConfig(spec, nil); err == nil || !strings.Contains(err.Error(), broken) {
		t.Errorf("a file that is cut short: %v", err)
	}
}
