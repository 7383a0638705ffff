package kube

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"holdfast/internal/testkit/launch"
)

// etcdCommand turns the test binary into an etcd server. Its arguments are the data directory, the
// client URL and the peer URL.
const etcdCommand = "serve-etcd"

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == etcdCommand {
		os.Exit(serveEtcd(os.Args[2], os.Args[3], os.Args[4]))
	}
	os.Exit(m.Run())
}

func serveEtcd(dir, client, peer string) int {
	c := embed.NewConfig()
	clientURL, _ := url.Parse(client)
	peerURL, _ := url.Parse(peer)
	c.Dir = dir
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{*clientURL}, []url.URL{*clientURL}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{*peerURL}, []url.URL{*peerURL}
	c.InitialCluster = c.Name + "=" + peer
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	e, err := embed.StartEtcd(c)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer e.Close()
	select {
	case <-signals:
		return 0
	case err := <-e.Err():
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
}

// A server is the process under test.
type server struct {
	member   *launch.Member
	t        *testing.T
	endpoint string
}

// startServer starts Holdfast, or etcd if KUBE_PEER=etcd.
func startServer(t *testing.T) *server {
	t.Helper()
	if os.Getenv("KUBE_PEER") == "etcd" {
		return startEtcd(t)
	}
	return startHoldfast(t, holdfast(t))
}

// startEtcd starts an etcd, which is this binary.
func startEtcd(t *testing.T) *server {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return startMember(t, launch.Server{Name: "etcd", Command: func(m *launch.Member) []string {
		return []string{self, etcdCommand, m.Dir, m.ClientURL(), m.PeerURL()}
	}})
}

// startHoldfast starts a binary of Holdfast with additional flags.
func startHoldfast(t *testing.T, binary string, flags ...string) *server {
	t.Helper()
	return startMember(t, launch.Holdfast(binary, flags...))
}

// startMember starts a cluster of one.
func startMember(t *testing.T, program launch.Server) *server {
	t.Helper()
	m := must(launch.NewMember(program, filepath.Join(t.TempDir(), "data")))
	t.Cleanup(m.Close)
	s := &server{member: m, t: t, endpoint: m.ClientURL()}
	s.start()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.endAndDescribe())
		}
	})
	return s
}

// holdfast returns the path of the holdfast binary.
func holdfast(t *testing.T) string {
	t.Helper()
	path, err := launch.Binary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// start starts the process and waits until it answers.
func (s *server) start() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := errors.Join(s.member.Start(), s.member.Ready(ctx)); err != nil {
		s.t.Fatal(err)
	}
}

// kill kills the server and starts it again.
func (s *server) kill() {
	s.t.Helper()
	s.member.Kill()
	s.start()
}
