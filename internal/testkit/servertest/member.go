package servertest

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
)

// Member describes one of several servers. The test chooses the URLs, with FreeAddress or in its
// own networks.
type Member struct {
	Name    string
	DataDir string
	Client  string   // URL for clients; it is also advertised. If it is empty, Name and Peer are not used either.
	Peer    string   // URL that it listens at for other members
	Flags   []string // all other flags, such as the advertised peer URLs and the initial cluster
	Through []string // a command that replaces itself with the binary, such as "ip netns exec NAME"
}

// args returns the arguments before Flags. They leave the cluster to those.
func (m Member) args() []string {
	if m.Client == "" { // the flags say everything
		return []string{"serve", "--data-dir", m.DataDir}
	}
	return []string{"serve", "--name", m.Name, "--data-dir", m.DataDir, "--log-format", "json",
		"--listen-client-urls", m.Client, "--advertise-client-urls", m.Client, "--listen-peer-urls", m.Peer}
}

// Members describes the n members of a new cluster, m0 and so on, with free ports and their own
// directories. Each gets the flags, in which MEMBER stands for its name.
func Members(t testing.TB, n int, flags ...string) []Member {
	t.Helper()
	members, initial := make([]Member, n), make([]string, n)
	for i := range members {
		name := fmt.Sprint("m", i)
		members[i] = Member{Name: name, DataDir: filepath.Join(t.TempDir(), name), Client: "http://" + FreeAddress(t), Peer: "http://" + FreeAddress(t)}
		initial[i] = name + "=" + members[i].Peer
	}
	for i := range members {
		m := &members[i]
		m.Flags = []string{"--initial-advertise-peer-urls", m.Peer, "--initial-cluster", strings.Join(initial, ",")}
		for _, flag := range flags {
			m.Flags = append(m.Flags, strings.ReplaceAll(flag, "MEMBER", m.Name))
		}
	}
	return members
}

// StartCluster starts the members, the last one first, and waits until all of them answer.
func StartCluster(t testing.TB, members []Member) []*Server {
	t.Helper()
	servers := make([]*Server, len(members))
	for i, m := range slices.Backward(members) {
		servers[i] = NewMember(t, m)
		servers[i].Launch()
	}
	for i, s := range servers {
		if err := s.Ready(); err != nil {
			t.Fatalf("member %s did not come up: %v", members[i].Name, err)
		}
	}
	return servers
}

// NewMember returns a server that is not running yet. The members of a new cluster wait for each
// other, so a test must launch all of them before it waits for one. The test's cleanup ends the
// server.
func NewMember(t testing.TB, m Member) *Server {
	t.Helper()
	server := launch.Server{Name: "member", Command: func(*launch.Member) []string {
		return slices.Concat(m.Through, []string{Binary(t)}, m.args())
	}}
	_, client, _ := strings.Cut(m.Client, "://")
	member := &launch.Member{Server: server, Name: m.Name, Dir: m.DataDir, Client: client, Flags: m.Flags}
	return newServer(t, member, m.Client)
}

// Launch starts a server that is not running, and does not wait for it.
func (s *Server) Launch() {
	s.t.Helper()
	if s.member.Process != nil {
		s.t.Fatal("the server runs already")
	}
	if err := s.member.Start(); err != nil {
		s.t.Fatalf("the server was not started: %v", err)
	}
}

// Ready waits until a launched server answers a serializable read.
func (s *Server) Ready() error { return s.ReadyWithin(readyTimeout) }

// ReadyWithin is Ready for a start that has much work to do.
func (s *Server) ReadyWithin(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.member.Ready(ctx, clientv3.WithSerializable())
}

// SetFlags replaces the flags of a server that NewMember has returned. They take effect at its next
// start.
func (s *Server) SetFlags(flags ...string) { s.member.Flags = flags }

// Signal sends a signal, such as SIGSTOP or SIGCONT, to the server's process, and does not wait for
// its effect.
func (s *Server) Signal(signal syscall.Signal) {
	s.t.Helper()
	if s.member.Process == nil {
		s.t.Fatal("the server does not run")
	}
	if err := s.member.Signal(signal); err != nil {
		s.t.Fatalf("signal %v: %v", signal, err)
	}
}

// Terminate sends SIGTERM to the server and does not wait. End waits until the server has ended.
func (s *Server) Terminate() { s.Signal(syscall.SIGTERM) }

// End waits until the server has ended after Terminate. The test fails if this takes too long, or
// if the exit code is not 0.
func (s *Server) End() {
	s.t.Helper()
	if err := s.Wait(WaitTimeout); err != nil {
		s.t.Errorf("the server did not stop as asked: %v\nIt wrote:\n%s", err, s.Output())
	}
}

// Alive reports whether the server's process is running.
func (s *Server) Alive() bool { return s.member.Running() }
