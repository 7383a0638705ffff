// Package servertest runs the holdfast binary as a process, for tests that need real sockets,
// signals and data directories. It also has helpers for tests of any member: clients, waiting, and
// the Ledger, which records what clients know.
//
// Tests can rely on these properties:
//
//	P1  Start and Restart return only when the server answers a read. If the server does not
//	    start, the test fails with everything that the server has written.
//	P2  No server outlives its test or the test process, however they end.
//	P3  A server listens only on the loopback interface, on ports that were free. Restart keeps
//	    the ports and the data directory.
//
// Use:
//
//	func TestMain(m *testing.M) { os.Exit(servertest.Main(m)) }
//
//	func TestPut(t *testing.T) {
//		s := servertest.Start(t, "--quota-backend-bytes=1000000")
//		client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Endpoint()}})
//		...
//		s.Kill()
//		s.Restart()
//	}
package servertest

import (
	"crypto/tls"
	"errors"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/testkit/launch"
)

// readyTimeout is the time limit for the start of a server. It allows for a busy machine.
const readyTimeout = 60 * time.Second

// Server is a holdfast server. Only the test's goroutine may call its methods, except Output,
// Endpoint and DataDir.
type Server struct {
	t        testing.TB
	member   *launch.Member // its Process is nil after the test has ended it, or has waited for its end
	endpoint string
	output   *output
}

// Start starts a cluster of one member in a new data directory, and waits until it answers. flags
// can replace the default flags except the URLs. The test's cleanup ends the server.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	return StartIn(t, filepath.Join(t.TempDir(), "data"), flags...)
}

// StartTLS is like Start, but clients connect with TLS. flags specify the certificate, and config
// is the client configuration of the readiness check.
func StartTLS(t testing.TB, config *tls.Config, flags ...string) *Server {
	t.Helper()
	return start(t, filepath.Join(t.TempDir(), "data"), config, flags)
}

// StartIn is like Start, but uses the given data directory. The server creates it if necessary.
func StartIn(t testing.TB, dataDir string, flags ...string) *Server {
	t.Helper()
	return start(t, dataDir, nil, flags)
}

func start(t testing.TB, dataDir string, config *tls.Config, flags []string) *Server {
	t.Helper()
	m := &launch.Member{Server: launch.Holdfast(Binary(t)), Name: "default", Dir: dataDir,
		Client: FreeAddress(t), Peer: FreeAddress(t), Flags: flags}
	if config != nil {
		m.TLS = &launch.TLS{Client: config}
	}
	s := newServer(t, m, m.ClientURL())
	if err := s.run(); err != nil {
		t.Fatalf("the server did not come up: %v\nIt wrote:\n%s", err, s.Output())
	}
	return s
}

// newServer returns a server that the test's cleanup ends.
func newServer(t testing.TB, m *launch.Member, endpoint string) *Server {
	s := &Server{t: t, member: m, endpoint: endpoint, output: &output{}}
	m.Output = s.output
	t.Cleanup(func() {
		m.Close()
		m.Process = nil
		logIfFailed(t, m.String(), s.Output())
	})
	return s
}

// Endpoint returns the client URL of the server.
func (s *Server) Endpoint() string { return s.endpoint }

// DataDir returns the server's data directory.
func (s *Server) DataDir() string { return s.member.Dir }

// Output returns what the server has written to standard output and standard error in all its runs.
// If that is very long, it returns only the end.
func (s *Server) Output() string { return s.output.String() }

// Pid returns the id of the server's process, or 0 if it is not running.
func (s *Server) Pid() int {
	if s.member.Process == nil {
		return 0
	}
	return s.member.Pid()
}

// Kill ends the server with SIGKILL and waits until it has ended. It does nothing if the server is
// not running.
func (s *Server) Kill() {
	s.t.Helper()
	s.end(syscall.SIGKILL)
}

// Stop ends the server with SIGTERM and waits until it has ended. The test fails if this takes too
// long, or if the exit code is not 0. Stop does nothing if the server is not running.
func (s *Server) Stop() {
	s.t.Helper()
	if err := s.end(syscall.SIGTERM); err != nil {
		s.t.Errorf("the server did not stop as asked: %v\nIt wrote:\n%s", err, s.Output())
	}
}

// Restart starts the server again with its data and ports. If it is running, Restart stops it
// first.
func (s *Server) Restart() {
	s.t.Helper()
	s.Stop()
	if err := s.run(); err != nil {
		s.t.Fatalf("the server did not come up again: %v\nIt wrote:\n%s", err, s.Output())
	}
}

// Wait waits until the server ends by itself, and returns its exit error. This is nil for exit code
// 0.
func (s *Server) Wait(timeout time.Duration) error {
	if s.member.Process == nil {
		return nil
	}
	select {
	case <-s.member.Done():
		err := s.member.Wait()
		s.member.Process = nil
		return err
	case <-time.After(timeout):
		return errors.New("the server still runs")
	}
}

// run starts the process and waits until it answers.
func (s *Server) run() error {
	if err := s.member.Start(); err != nil {
		return err
	}
	if err := s.Ready(); err != nil {
		s.end(syscall.SIGKILL)
		return err
	}
	return nil
}

// end ends the process with a signal, as launch.Process.End does.
func (s *Server) end(signal syscall.Signal) error {
	p := s.member.Process
	if p == nil {
		return nil
	}
	s.member.Process = nil
	return p.End(signal)
}
