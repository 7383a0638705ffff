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
	"context"
	"crypto/tls"
	"errors"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"holdfast/internal/testkit/launch"
)

// readyTimeout is the time limit for the start of a server. It allows for a busy machine.
const readyTimeout = 60 * time.Second

// Server is a holdfast server. Only the test's goroutine may call its methods, except Output,
// Endpoint and DataDir.
type Server struct {
	t       testing.TB
	flags   []string
	tls     *tls.Config // for the readiness check; nil without TLS
	client  string      // URL
	peer    string      // URL
	dataDir string
	output  *output

	own     *Member         // set if it is one of several members; nil if it is the only member of its cluster
	process *launch.Process // nil while it is not running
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
	scheme := "http://"
	if config != nil {
		scheme = "https://"
	}
	s := &Server{t: t, flags: flags, tls: config, client: scheme + FreeAddress(t), peer: "http://" + FreeAddress(t), dataDir: dataDir, output: &output{}}
	t.Cleanup(func() {
		s.close()
		logIfFailed(t, "the server", s.Output())
	})
	if err := s.run(); err != nil {
		t.Fatalf("the server did not come up: %v\nIt wrote:\n%s", err, s.Output())
	}
	return s
}

// Endpoint returns the client URL of the server.
func (s *Server) Endpoint() string { return s.client }

// DataDir returns the server's data directory.
func (s *Server) DataDir() string { return s.dataDir }

// Output returns what the server has written to standard output and standard error in all its runs.
// If that is very long, it returns only the end.
func (s *Server) Output() string { return s.output.String() }

// Pid returns the id of the server's process, or 0 if it is not running.
func (s *Server) Pid() int {
	if s.process == nil {
		return 0
	}
	return s.process.Cmd.Process.Pid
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
	if s.process == nil {
		return nil
	}
	select {
	case <-s.process.Done():
		err := s.process.Wait()
		s.process = nil
		return err
	case <-time.After(timeout):
		return errors.New("the server still runs")
	}
}

// run starts the process and waits until it answers.
func (s *Server) run() error {
	if err := s.launch(); err != nil {
		return err
	}
	if err := s.ready(s.process); err != nil {
		s.end(syscall.SIGKILL)
		return err
	}
	return nil
}

func (s *Server) launch() error {
	if s.own != nil {
		return s.exec(append(s.own.Through, append([]string{Binary(s.t)}, s.own.args()...)...))
	}
	args := []string{Binary(s.t), "serve",
		"--data-dir", s.dataDir,
		"--listen-client-urls", s.client, "--advertise-client-urls", s.client,
		"--listen-peer-urls", s.peer, "--initial-advertise-peer-urls", s.peer,
		"--initial-cluster", "default=" + s.peer,
		"--log-format", "json",
	}
	return s.exec(append(args, s.flags...))
}

func (s *Server) exec(args []string) (err error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = s.output, s.output
	s.process, err = launch.Start(cmd)
	return err
}

// ready waits until the server answers a serializable read, which needs no leader.
func (s *Server) ready(p *launch.Process) error {
	// The first attempts fail because the server does not listen yet. With gRPC's usual pause of a
	// second, tests would spend most of their time waiting.
	pause := backoff.Config{BaseDelay: 5 * time.Millisecond, Multiplier: 1.5, MaxDelay: 100 * time.Millisecond}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{s.client},
		TLS:         s.tls,
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{Backoff: pause, MinConnectTimeout: time.Second})},
	})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	go func() {
		select {
		case <-p.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	for {
		attempt, stop := context.WithTimeout(ctx, time.Second)
		_, err := client.Get(attempt, "ready", clientv3.WithSerializable())
		stop()
		switch {
		case err == nil, errors.Is(err, rpctypes.ErrUserEmpty): // with authentication enabled, this answer is enough
			return nil
		case !p.Running():
			return errors.New("it ended by itself: " + exitText(p.Wait()))
		case ctx.Err() != nil:
			return errors.New("no answer within " + readyTimeout.String() + ": " + err.Error())
		}
	}
}

// end ends the process with a signal, as launch.Process.End does.
func (s *Server) end(signal syscall.Signal) error {
	p := s.process
	if p == nil {
		return nil
	}
	s.process = nil
	return p.End(signal)
}

// close ends the process at the end of the test.
func (s *Server) close() {
	if s.process != nil {
		s.process.Close()
		s.process = nil
	}
}

func exitText(err error) string {
	if err == nil {
		return "exit status 0"
	}
	return err.Error()
}
