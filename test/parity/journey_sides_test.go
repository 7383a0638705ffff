package parity

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"holdfast/internal/testkit/launch"
)

// This file has the processes of a journey, and its clients.

// linkedVersion is the version of the etcd in this test binary. With asEtcd in its environment, the
// binary is that etcd, so that it can be killed and needs no build.
const (
	linkedVersion = "3.7"
	asEtcd        = "PARITY_AS_ETCD"
)

func TestMain(m *testing.M) {
	if os.Getenv(asEtcd) == "" {
		os.Exit(m.Run())
	}
	c, err := embed.ConfigFromFile(os.Args[len(os.Args)-1])
	if err == nil {
		var e *embed.Etcd
		if e, err = embed.StartEtcd(c); err == nil {
			err = <-e.Err()
		}
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// A child is a process whose output goes to a file.
type child struct {
	*launch.Process
	log string
}

func spawn(t *testing.T, log string, line ...string) *child {
	t.Helper()
	p, err := launch.StartLogged(exec.Command(line[0], line[1:]...), log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return &child{p, log}
}

func (c *child) said() string {
	b, _ := os.ReadFile(c.log)
	return string(b)
}

// ending returns the end of what a process has said.
func ending(said string) string { return said[max(0, len(said)-600):] }

// A side is the etcd or the Holdfast cluster of a journey.
type side struct {
	*journey
	name    string
	members []*launch.Member
	turn    atomic.Int64 // chooses the member for a request

	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn // by address and the user of the certificate
	tokens map[string]string           // by user
}

func (j *journey) newSide(server launch.Server) *side {
	s := &side{journey: j, name: server.Name, conns: map[string]*grpc.ClientConn{}, tokens: map[string]string{}}
	config := launch.Config{Server: server, Size: j.size, Dir: j.dir}
	if j.setup == certificates {
		config.TLS = &launch.TLS{} // each user has a certificate
	}
	c, err := launch.NewCluster(config)
	j.check(err)
	s.members = c.Members
	j.t.Cleanup(func() {
		for _, conn := range s.conns {
			conn.Close()
		}
		j.check(c.Close())
	})
	return s
}

func (s *side) urls() string {
	var all []string
	for _, m := range s.members {
		all = append(all, m.ClientURL())
	}
	return strings.Join(all, ",")
}

// settings returns those that both sides have.
func (j *journey) settings() map[string]any {
	tick := 20
	if j.size > 1 {
		tick = 100
	}
	return map[string]any{"heartbeat-interval": tick, "election-timeout": 10 * tick, "bcrypt-cost": bcryptCost}
}

func (j *journey) newEtcd() *side {
	s := j.newSide(launch.Server{Name: "etcd", Command: func(m *launch.Member) []string {
		return []string{"env", asEtcd + "=1", j.server, "--config-file", m.Dir + ".yaml"}
	}})
	for _, m := range s.members {
		settings := map[string]any{"name": m.Name, "data-dir": m.Dir, "initial-cluster": m.InitialCluster,
			"listen-client-urls": m.ClientURL(), "advertise-client-urls": m.ClientURL(),
			"listen-peer-urls": m.PeerURL(), "initial-advertise-peer-urls": m.PeerURL()}
		maps.Copy(settings, j.settings())
		if j.setup == certificates {
			cert, key := j.authority.files("server")
			settings["client-transport-security"] = map[string]any{"cert-file": cert, "key-file": key, "trusted-ca-file": j.authority.file, "client-cert-auth": true}
			settings["enable-grpc-gateway"] = false
		}
		text, err := json.Marshal(settings) // which is YAML
		j.check(err)
		j.check(os.WriteFile(m.Dir+".yaml", text, 0o600))
	}
	return s
}

func (j *journey) newHoldfast() *side {
	flags := []string{"--follow=" + j.etcd.urls()}
	for name, value := range j.settings() {
		flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
	}
	if j.setup == certificates {
		cert, key := j.authority.files("server")
		flags = append(flags, "--cert-file="+cert, "--key-file="+key,
			"--trusted-ca-file="+j.authority.file, "--client-cert-auth")
	}
	if j.setup.hasPasswords() {
		flags = append(flags, "--follow-user=root", "--follow-password-file="+j.passwordFile())
	} else {
		flags = append(flags, j.login("follow-", "")...)
	}
	return j.newSide(launch.Holdfast(j.binary, flags...))
}

// start starts the members that do not run.
func (s *side) start() {
	for _, m := range s.members {
		if !m.Running() {
			s.check(m.Start())
		}
	}
}

func (s *side) kill() {
	for _, m := range s.members {
		m.Kill()
	}
}

// await waits until every member knows a leader, and returns that.
func (s *side) await() (leader *launch.Member) {
	s.t.Helper()
	s.eventually("the members of "+s.name+" have a leader", func() (problem string) {
		leader = nil
		for _, m := range s.members {
			if !m.Running() {
				s.t.Fatalf("%s has ended: %v\n%s", m, m.Wait(), ending(m.Log()))
			}
			a := s.callAt(m, "root", Operation{Method: "etcdserverpb.Maintenance.Status", Request: &pb.StatusRequest{}})
			if len(a.Messages) == 0 {
				return a.Outcome()
			}
			if status := a.Messages[0].(*pb.StatusResponse); status.Leader == 0 {
				return "a member knows none"
			} else if status.Leader == status.Header.MemberId {
				leader = m
			}
		}
		if leader == nil {
			return "none leads"
		}
		return ""
	})
	return leader
}

func (s *side) conn(m *launch.Member, user string) *grpc.ClientConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.setup != certificates {
		user = ""
	}
	if s.conns[m.Client+user] == nil {
		options := []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 10 * time.Second,
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.2, MaxDelay: 200 * time.Millisecond}})}
		if user != "" {
			config := &tls.Config{RootCAs: s.authority.pool, Certificates: []tls.Certificate{s.authority.issue(user)}}
			options = append(options, grpc.WithTransportCredentials(credentials.NewTLS(config)))
		}
		conn, err := dial(m.Client, options...)
		if err != nil {
			panic(err) // the options are wrong
		}
		s.conns[m.Client+user] = conn
	}
	return s.conns[m.Client+user]
}

// call sends an operation as a user, to the next member. Any goroutine may call it.
func (s *side) call(user string, o Operation) Answer {
	return s.callAt(s.members[int(s.turn.Add(1))%s.size], user, o)
}

// callAt logs in if the member refuses the token, which it does before it acts.
func (s *side) callAt(m *launch.Member, user string, o Operation) (a Answer) {
	conn := s.conn(m, user)
	for range 3 {
		s.mu.Lock()
		if token := s.tokens[user]; token != "" {
			o.Metadata = map[string]string{"token": token}
		}
		s.mu.Unlock()
		a = Do(conn, o)
		text := a.Status.Message()
		stale := a.Status.Code() == codes.Unauthenticated || text == userEmpty || strings.Contains(text, "revision of auth store is old") || strings.Contains(text, "revision in header is old")
		if !stale || s.setup == certificates || s.setup == noAuthentication && user != "root" {
			break
		}
		login := Do(conn, authenticate(user, s.password(user)))
		if len(login.Messages) == 0 && user == "root" && s == s.etcd { // a return is not finished
			login = Do(conn, authenticate(user, cmp.Or(s.etcdPassword, "holdfast-follow-return")))
		}
		var token string
		if len(login.Messages) > 0 {
			token = login.Messages[0].(*pb.AuthenticateResponse).Token
		} else if !strings.Contains(login.Outcome(), "authentication is not enabled") { // then an etcd 3.4 refuses any token
			return login
		}
		s.mu.Lock()
		s.tokens[user], o.Metadata = token, nil
		s.mu.Unlock()
	}
	return a
}

// undecided reports whether an answer says only that the server could not decide in time.
func undecided(a Answer) bool {
	code := a.Status.Code()
	return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled || strings.Contains(a.Status.Message(), "context ")
}

// ask is call, repeated until the side decides.
func (s *side) ask(user string, o Operation) (a Answer) {
	s.t.Helper()
	s.eventually(s.name+" answers "+o.Name(), func() string {
		if a = s.call(user, o); undecided(a) {
			return a.Outcome()
		}
		return ""
	})
	return a
}

// must sends operations as root. An earlier attempt may have been executed, so what exists already is no error.
func (s *side) must(operations ...Operation) (last Answer) {
	s.t.Helper()
	for _, o := range operations {
		if last = s.ask("root", o); last.Status.Code() != codes.OK && !strings.Contains(last.Outcome(), "already exists") {
			s.t.Fatalf("%s: %s answers %.200s with %s", s.step, s.name, o, last.Outcome())
		}
	}
	return last
}

// An authority issues certificates for 127.0.0.1.
type authority struct {
	dir, file string
	own       *x509.Certificate
	key       *ecdsa.PrivateKey // of all certificates
	pool      *x509.CertPool
}

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newAuthority(dir string) *authority {
	a := &authority{dir: dir, key: orPanic(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), pool: x509.NewCertPool()}
	a.own = &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der := orPanic(x509.CreateCertificate(rand.Reader, a.own, a.own, &a.key.PublicKey, a.key))
	a.pool.AddCert(orPanic(x509.ParseCertificate(der)))
	a.file = a.write("authority.crt", "CERTIFICATE", der)
	return a
}

func (a *authority) issue(name string) tls.Certificate {
	c := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name}, NotAfter: a.own.NotAfter,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}}
	return tls.Certificate{Certificate: [][]byte{orPanic(x509.CreateCertificate(rand.Reader, c, a.own, &a.key.PublicKey, a.key))}, PrivateKey: a.key}
}

// files returns the files of a certificate and of its key.
func (a *authority) files(name string) (cert, key string) {
	return a.write(name+".crt", "CERTIFICATE", a.issue(name).Certificate[0]), a.write("all.key", "EC PRIVATE KEY", orPanic(x509.MarshalECPrivateKey(a.key)))
}

// write makes a file unless it exists, because servers may be reading it.
func (a *authority) write(name, label string, der []byte) string {
	path := filepath.Join(a.dir, name)
	if _, err := os.Stat(path); err != nil {
		orPanic(0, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}), 0o600))
	}
	return path
}
