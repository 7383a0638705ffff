package kube

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/kubernetes"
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
	t        *testing.T
	command  []string
	endpoint string
	log      string
	process  *launch.Process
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
	return startCommand(t, func(data, client, peer string) []string { return []string{self, etcdCommand, data, client, peer} })
}

// startHoldfast starts a binary of Holdfast with additional flags.
func startHoldfast(t *testing.T, binary string, flags ...string) *server {
	t.Helper()
	return startCommand(t, func(data, client, peer string) []string {
		return append([]string{binary, "serve", "--data-dir", data, "--log-format", "json",
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer}, flags...)
	})
}

// startCommand starts a server with the command for a data directory, a client URL and a peer URL.
func startCommand(t *testing.T, command func(data, client, peer string) []string) *server {
	t.Helper()
	dir := t.TempDir()
	client, peer := "http://"+must(launch.FreeAddress()), "http://"+must(launch.FreeAddress())
	s := &server{t: t, endpoint: client, log: filepath.Join(dir, "log")}
	s.command = command(filepath.Join(dir, "data"), client, peer)
	s.start()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.endAndDescribe())
		}
		s.process.Close()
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
	var err error
	if s.process, err = launch.StartLogged(exec.Command(s.command[0], s.command[1:]...), s.log); err != nil {
		s.t.Fatal(err)
	}
	client, err := dial(s.endpoint)
	if err != nil {
		s.t.Fatal(err)
	}
	defer client.Close()
	for deadline := time.Now().Add(time.Minute); ; {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := client.Kubernetes.Get(ctx, "/registry/health", kubernetes.GetOptions{})
		cancel()
		if err == nil {
			return
		}
		if !s.process.Running() {
			s.t.Fatalf("the server ended while starting: %v", err)
		}
		time.Sleep(20 * time.Millisecond)
		if time.Now().After(deadline) {
			s.t.Fatalf("the server does not answer: %v", err)
		}
	}
}

// kill kills the server and starts it again.
func (s *server) kill() {
	s.t.Helper()
	s.process.Kill()
	s.start()
}
