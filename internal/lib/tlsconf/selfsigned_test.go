package tlsconf

import (
	"context"
	"crypto/x509"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A certificate is created once, works for a client that trusts the file, and is replaced when it
// cannot be used any more.
func TestSelfSigned(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fixtures", "client")
	s := SelfSigned{FS: vfs.Default, Dir: dir, Hosts: []string{"127.0.0.1", "localhost"}, Extra: []string{"extra.example"}, Valid: 2 * Year}
	cert, key, made, err := s.Make()
	if err != nil || !made {
		t.Fatal(made, err)
	}
	for _, path := range []string{cert, key} {
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", path, info.Mode(), err)
		}
	}
	b := mustNew(t, Options{FS: vfs.Default, CertFile: cert, KeyFile: key})
	leaf := b.Certificate()
	if years := time.Until(leaf.NotAfter).Hours() / 24 / 365; years < 1.99 || years > 2 {
		t.Errorf("valid for %f years", years)
	}
	content, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"127.0.0.1", "localhost", "extra.example"} {
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(content)
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: pool, DNSName: host}); err != nil {
			t.Errorf("%s: %v", host, err)
		}
	}
	serial := leaf.SerialNumber
	again := func(what string, want bool) {
		t.Helper()
		if _, _, made, err := s.Make(); err != nil || made != want {
			t.Errorf("%s: made anew: %v, %v", what, made, err)
		}
	}
	again("the same hosts", false)
	s.Extra = []string{"another.example"}
	again("other extra hosts", false)
	// A certificate without the addresses of the machine is replaced, and is an authority for the
	// new one.
	old := x509.NewCertPool()
	old.AppendCertsFromPEM(content)
	s.Reachable = []string{"10.0.0.1", "10.0.0.2"}
	again("without an address of the machine", true)
	if _, err := mustNew(t, Options{FS: vfs.Default, CertFile: cert, KeyFile: key}).Certificate().Verify(x509.VerifyOptions{Roots: old, DNSName: "10.0.0.2"}); err != nil {
		t.Errorf("a client with the old file: %v", err)
	}
	s.Reachable = []string{"10.0.0.2", "10.0.0.3"}
	again("one address has changed", false)
	s.Hosts = []string{"127.0.0.1", "10.1.2.3"}
	again("another host", true)
	if err := os.WriteFile(key, []byte("broken"), 0o600); err != nil {
		t.Fatal(err)
	}
	again("a broken key", true)
	s.Valid = 0
	if err := os.Remove(cert); err != nil {
		t.Fatal(err)
	}
	again("no certificate", true)
	again("one that has expired", true)
	if b = mustNew(t, Options{FS: vfs.Default, CertFile: cert, KeyFile: key}); b.Certificate().SerialNumber.Cmp(serial) == 0 {
		t.Error("a new certificate has the serial number of an old one")
	}
}

// A certificate is renewed without a restart when a third of its lifetime is left. A client with
// the old file can connect until the old certificate expires, and one with the new file for another
// year.
func TestRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := SelfSigned{FS: fs, Dir: "own", Hosts: []string{"localhost"}, Valid: Year}
		cert, key, _, err := s.Make()
		if err != nil {
			t.Fatal(err)
		}
		b := mustNew(t, Options{FS: fs, CertFile: cert, KeyFile: key})
		trust := func() *x509.CertPool {
			pool := x509.NewCertPool()
			pool.AddCert(b.Certificate())
			return pool
		}
		accepts := func(pool *x509.CertPool) error {
			_, err := b.Certificate().Verify(x509.VerifyOptions{Roots: pool, DNSName: "localhost"})
			return err
		}
		old, first := trust(), b.Certificate()
		ctx, cancel := context.WithCancel(t.Context())
		var renewed atomic.Int32
		failed := 0
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.Renew(ctx, func(err error) {
				if err != nil {
					failed++
				} else {
					renewed.Add(1)
				}
			})
		}()
		const day = 24 * time.Hour
		time.Sleep(240 * day)
		if renewed.Load() != 0 || accepts(old) != nil {
			t.Errorf("renewed %d times with a third of the time left", renewed.Load())
		}
		time.Sleep(5 * day)
		if renewed.Load() != 1 || accepts(old) != nil || accepts(trust()) != nil || b.Certificate().SerialNumber.Cmp(first.SerialNumber) == 0 {
			t.Errorf("renewed %d times; the old file: %v; the new: %v", renewed.Load(), accepts(old), accepts(trust()))
		}
		fresh := trust()
		time.Sleep(125 * day)
		if accepts(old) == nil || accepts(fresh) != nil {
			t.Errorf("after the end of the old one: the old file: %v; the new: %v", accepts(old), accepts(fresh))
		}
		time.Sleep(365 * day)
		if renewed.Load() != 3 && renewed.Load() != 2 || accepts(trust()) != nil {
			t.Errorf("renewed %d times in two years: %v", renewed.Load(), accepts(trust()))
		}
		cancel()
		<-done
		if failed != 0 {
			t.Errorf("%d failures", failed)
		}
	})
}
