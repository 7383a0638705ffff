package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// inRole returns a Builder with a secret file, and the function that replaces the file.
func inRole(t testing.TB, role Role, content []byte) (*Builder, func([]byte)) {
	dir := t.TempDir()
	write := func(content []byte) { servertest.WriteFile(t, dir, "secret", content) }
	write(content)
	return mustNew(t, Options{FS: vfs.Default, SecretFile: dir + "/secret", Role: role, Hosts: []string{"m", "*", "", "ü", "fe80::1%eth0"},
		Life: Year, ClientCertificates: true, CheckAddresses: role == AsPeer}), write
}

// issued returns the settings of a client with a new certificate, and the certificate.
func issued(t testing.TB, s *Secrets, name string, life time.Duration) (*tls.Config, []byte) {
	cert, key := s.Issue(name, true, life)
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	c := &tls.Config{ServerName: "m", RootCAs: x509.NewCertPool(),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }}
	c.RootCAs.AppendCertsFromPEM(s.Authorities())
	return c, cert
}

func connects(t testing.TB, server *Builder, client *tls.Config) bool {
	_, serverErr, clientErr := handshake(t, server.ServerConfig(), client)
	return serverErr == nil && clientErr == nil
}

// TestSecretGolden checks that a stored secret file keeps its meaning: clients have copies of its authority.
func TestSecretGolden(t *testing.T) {
	s, err := ReadSecrets("testdata/secret")
	if err != nil {
		t.Fatal(err)
	}
	for name, got := range map[string][]byte{"secret": s.Text(), "ca.crt": s.Authorities()} {
		if want, err := os.ReadFile("testdata/" + name); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is now\n%s%v", name, got, err)
		}
	}
	for name, revoked := range map[string]bool{"kept": false, "lost": true, "stolen": true} {
		c, _ := servertest.CertificateIn(t, "testdata/"+name+".crt")
		if err := c.CheckSignatureFrom(s.newest().authority(forClients).Leaf); err != nil || s.revokes(c) != revoked {
			t.Errorf("%s: revoked is %v, error %v", name, s.revokes(c), err)
		}
	}
}

func TestDamagedSecret(t *testing.T) {
	line := strings.TrimSpace(string(NewSecrets().Text()))
	bad := []string{"", "# nothing", "password", line + "\n" + line, line + "\nrevoked-serial xyz", line + "\nrevoked-name app", line + "A",
		line + "\n" + string(NewSecrets().Text()) + string(NewSecrets().Text())}
	for i := range len(line) {
		bad = append(bad, line[:i], line[:i]+string(line[i]^1)+line[i+1:])
	}
	for _, text := range bad {
		if _, err := parseSecrets("f", []byte(text)); err == nil || strings.Contains(err.Error(), line[40:50]) {
			t.Errorf("%q: %v", text, err)
		}
	}
	wide := "\xFF\xFE" + strings.Join(strings.Split(line+"\r\n", ""), "\x00") + "\x00"
	if s, err := parseSecrets("f", []byte(wide)); err != nil || string(s.Text()) != line+"\n" {
		t.Errorf("in UTF-16: %v", err)
	}
	if s, err := parseSecrets("f", []byte("\ufeff# ours\r\n\r\n "+line+"\r\n")); err != nil || string(s.Text()) != line+"\n" {
		t.Errorf("a file from Windows: %v", err)
	}
	if _, err := ReadSecrets(servertest.WriteFile(t, t.TempDir(), "large", make([]byte, MaxSecretBytes+1))); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("a large file: %v", err)
	}
}

// TestWhoConnectsWithSecrets checks T6, and that neighbouring steps of a change accept each other.
func TestWhoConnectsWithSecrets(t *testing.T) {
	if testing.Short() {
		t.Skip("it makes one handshake at a time")
	}
	s := NewSecrets()
	var steps [][]byte
	for range 4 {
		steps = append(steps, s.Text())
		s.Advance()
	}
	steps = append(steps, nil, NewSecrets().Text()) // and another cluster
	for i, here := range steps {
		for j, there := range steps {
			if here == nil || there == nil {
				continue
			}
			// Both secrets are trusted at the steps 1 and 2, so only they accept the steps before and after.
			near := i == j || max(i, j) < 4 && max(i-j, j-i) == 1
			peerPort, _ := inRole(t, AsPeer, here)
			clientPort, _ := inRole(t, AsClientPort, here)
			for role := range AsPeer + 1 {
				caller, _ := inRole(t, role, there)
				if got := connects(t, clientPort, caller.ClientConfig("m")); got != (near && role == AsClient) {
					t.Errorf("role %d at step %d connects to the client port at step %d: %v", role, j, i, got)
				}
				if got := connects(t, peerPort, caller.ClientConfig("m")); got != (near && role == AsPeer) {
					t.Errorf("role %d at step %d connects to the peer port at step %d: %v", role, j, i, got)
				}
			}
		}
	}
}

// TestRevocationInSecret compares random issues and revocations with a model.
func TestRevocationInSecret(t *testing.T) {
	if testing.Short() {
		t.Skip("it makes one handshake at a time")
	}
	random := seed.Rand(t)
	s := NewSecrets()
	port, write := inRole(t, AsClientPort, s.Text())
	type client struct {
		name    string
		config  *tls.Config
		cert    []byte
		revoked bool
	}
	var clients []*client
	for step := range 30 {
		name := []string{"app", `a "b", c`, "root"}[random.IntN(3)]
		switch n := random.IntN(4); {
		case n == 0:
			s.RevokeName(name)
			for _, c := range clients {
				c.revoked = c.revoked || c.name == name
			}
		case n == 1 && len(clients) > 0:
			c := clients[random.IntN(len(clients))]
			c.revoked = true
			if got, err := s.RevokeFile(servertest.WriteFile(t, t.TempDir(), "c.crt", c.cert)); err != nil || got != c.name {
				t.Fatal(got, err)
			}
		default:
			config, cert := issued(t, s, name, Year)
			clients = append(clients, &client{name, config, cert, false})
		}
		write(s.Text())
		for i, c := range clients {
			if connects(t, port, c.config) == c.revoked {
				t.Fatalf("step %d: client %d (%s) is revoked: %v, but the port disagrees", step, i, c.name, c.revoked)
			}
		}
	}
	if command, _ := inRole(t, AsClient, s.Text()); !connects(t, port, command.ClientConfig("m")) {
		t.Error("a command with the secret is refused")
	}
	_, foreign := issued(t, NewSecrets(), "app", Year)
	for _, cert := range [][]byte{foreign, s.Authorities(), []byte("text")} {
		if _, err := s.RevokeFile(servertest.WriteFile(t, t.TempDir(), "c.crt", cert)); err == nil {
			t.Errorf("revoked %s", cert)
		}
	}
}

// TestSecretAndClocks lets years pass, and sets clocks wrong. The clock of synctest begins in the year 2000.
func TestSecretAndClocks(t *testing.T) {
	text := NewSecrets().Text()
	port, write := inRole(t, AsClientPort, text)
	peer, _ := inRole(t, AsPeer, text)
	valid := func(when string) {
		t.Helper()
		if c := port.Certificate(); time.Since(c.NotBefore) < backdating || time.Until(c.NotAfter) < Year/2 || c.VerifyHostname("m") != nil {
			t.Errorf("%s, at %v, the certificate is valid from %v until %v for %v", when, time.Now(), c.NotBefore, c.NotAfter, c.DNSNames)
		}
	}
	valid("at the start")
	write([]byte("damaged"))
	synctest.Test(t, func(*testing.T) {
		valid("after the clock was set back")
		for _, pause := range []time.Duration{Year / 4, Year / 4, Year / 4, 5 * Year} {
			time.Sleep(pause)
			valid(fmt.Sprint("after ", pause))
		}
	})
	valid("after the clock was corrected")
	for _, year := range []int{1970, 2200} {
		server, client := peer.serverConfig(peer.current(), tls.RequireAndVerifyClientCert, nil), peer.ClientConfig("m")
		server.Time = func() time.Time { return time.Date(year, 1, 1, 0, 0, 1, 0, time.UTC) }
		client.Time = server.Time
		if _, serverErr, clientErr := handshake(t, server, client); serverErr != nil || clientErr != nil {
			t.Errorf("members in %d: %v, %v", year, serverErr, clientErr)
		}
	}
	s, _ := parseSecrets("", text)
	if expired, _ := issued(t, s, "app", -time.Minute); connects(t, port, expired) {
		t.Error("an expired client connects")
	}
}

func TestNaming(t *testing.T) {
	const id = "spiffe://example.org/app"
	for _, c := range []struct {
		common string
		uris   []string
		want   string
	}{
		{"ann", nil, "ann"}, {"root", []string{id}, id}, {"", []string{id}, id}, {id, nil, ""}, {"root", []string{id, id + "2"}, ""},
	} {
		cert := &x509.Certificate{Subject: pkix.Name{CommonName: c.common}}
		for _, u := range c.uris {
			cert.URIs = append(cert.URIs, must(url.Parse(u)))
		}
		chains := [][]*x509.Certificate{{cert, {}}}
		byURI, _ := Naming{Others: true, URI: true}.User(chains)
		byName, _ := Naming{Others: true}.User(chains)
		if _, counts := (Naming{Secret: true}).User(chains); byURI != c.want || byName != c.common || counts {
			t.Errorf("%+v: by URI %q, by name %q, counts without --client-cert-auth: %v", c, byURI, byName, counts)
		}
	}
}
