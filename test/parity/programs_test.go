package parity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"holdfast/internal/testkit/launch"
)

// debianVersion is the version of etcd in Debian's packages.
const debianVersion = launch.DebianEtcd

// programs are the paths of the programs of one version of etcd.
type programs struct {
	version                string
	server, etcdctl, tools string // tools restores snapshots
}

// programsOf returns the programs of a version such as 3.6.
func programsOf(t *testing.T, version string) programs {
	t.Helper()
	find := func(program string) string {
		path, err := launch.EtcdProgram(version, program)
		if errors.Is(err, launch.ErrUnavailable) {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	return programs{version: version, server: find("server"), etcdctl: find("etcdctl"), tools: find("etcdutl")}
}

// run runs one of the programs and returns its standard output.
func (p programs) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(launch.Environment(), "ETCDCTL_API=3")
	var failures bytes.Buffer
	cmd.Stderr = &failures
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("etcd %s: %s %q: %v\n%s%s", p.version, filepath.Base(program), args, err, out, failures.Bytes())
	}
	return string(out)
}

// process is a server of one version of etcd.
type process struct {
	programs
	*launch.Member
	conn *grpc.ClientConn
}

// etcd returns the server. Its settings delay writes of the backend until it stops, so that after a kill, most data is
// only in the log.
func (p programs) etcd() launch.Server {
	return launch.Etcd(p.server, "--bcrypt-cost", fmt.Sprint(bcryptCost),
		"--backend-batch-interval", "1h", "--backend-batch-limit", "1000000")
}

// memberAt returns the only member of a cluster, for a directory that may name its peer address already.
func memberAt(s launch.Server, dir, peer string) *launch.Member {
	return &launch.Member{Server: s, Name: "default", Dir: dir, Client: orPanic(launch.FreeAddress()), Peer: peer}
}

// start starts the server with the directory dir.
func (p programs) start(t *testing.T, dir, peer string) *process {
	t.Helper()
	s := &process{programs: p, Member: memberAt(p.etcd(), dir, peer)}
	s.begin(t)
	t.Cleanup(func() { s.end(t, syscall.SIGKILL) })
	return s
}

func (s *process) begin(t *testing.T) {
	t.Helper()
	s.launch(t)
	s.ready(t)
}

func (s *process) launch(t *testing.T) {
	t.Helper()
	err := s.Start()
	if err != nil {
		t.Fatal(err)
	}
	if s.conn, err = dial(s.Client); err != nil {
		t.Fatal(err)
	}
}

// ready waits until the server answers.
func (s *process) ready(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Ready(ctx); err != nil {
		t.Fatalf("start etcd %s: %v", s.version, err)
	}
	r, err := pb.NewMaintenanceClient(s.conn).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true))
	if err != nil || !strings.HasPrefix(r.Version, s.version+".") {
		t.Fatalf("the server is of version %s, not %s: %v", r.GetVersion(), s.version, err)
	}
}

// end ends the server, unless it has already ended.
func (s *process) end(t *testing.T, signal syscall.Signal) {
	t.Helper()
	_ = s.conn.Close()
	// etcd ends by raising the signal again, so it has no exit code.
	if err := s.End(signal); errors.Is(err, launch.ErrStillRan) {
		t.Errorf("etcd %s: %v", s.version, err)
	}
}
