package parity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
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
const debianVersion = "3.4"

// programs are the paths of the programs of one version of etcd.
type programs struct {
	version                string
	server, etcdctl, tools string // tools restores snapshots
}

// programsOf returns the programs of a version such as 3.6. It uses Debian's packages, or builds
// the version in the module etcds/v3.6. If ETCDS_DIR is set, the programs are kept in its
// subdirectory 3.6, and built only once.
func programsOf(t *testing.T, version string) programs {
	t.Helper()
	p := programs{version: version}
	if version == debianVersion {
		for name, path := range map[string]*string{"etcd": &p.server, "etcdctl": &p.etcdctl} {
			var err error
			if *path, err = exec.LookPath(name); err != nil {
				t.Skip("it needs etcd: apt install etcd-server etcd-client")
			}
		}
		p.tools = p.etcdctl
		if out, err := exec.Command(p.server, "--version").Output(); err != nil || !strings.Contains(string(out), "etcd Version: "+version+".") {
			t.Skipf("%s is not of version %s: %s, %v", p.server, version, out, err)
		}
		return p
	}
	dir := t.TempDir()
	if kept := os.Getenv("ETCDS_DIR"); kept != "" {
		dir = orPanic(filepath.Abs(filepath.Join(kept, version)))
	}
	p.server, p.etcdctl, p.tools = filepath.Join(dir, "server"), filepath.Join(dir, "etcdctl"), filepath.Join(dir, "etcdutl")
	if _, err := os.Stat(p.tools); err == nil {
		return p
	}
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", dir+"/",
		"go.etcd.io/etcd/server/v3", "go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3")
	build.Dir = filepath.Join("etcds", "v"+version)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build etcd %s: %v\n%s", version, err, out)
	}
	return p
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
	dir, client, peer string
	flags             []string // more than all have
	conn              *grpc.ClientConn
	running           *launch.Process
}

// start starts the server with the directory dir. Its settings delay writes of the backend until it
// stops, so that after a kill, most data is only in the log.
func (p programs) start(t *testing.T, dir, peer string) *process {
	t.Helper()
	client, err := launch.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	s := &process{programs: p, dir: dir, client: client, peer: peer}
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
	client, peer := "http://"+s.client, "http://"+s.peer
	cmd := exec.Command(s.server, append([]string{"--data-dir", s.dir, "--initial-cluster", "default=" + peer,
		"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--bcrypt-cost", fmt.Sprint(bcryptCost), "--backend-batch-interval", "1h", "--backend-batch-limit", "1000000"}, s.flags...)...)
	var err error
	if s.running, err = launch.StartLogged(cmd, s.dir+".log"); err != nil {
		t.Fatal(err)
	}
	if s.conn, err = dial(s.client); err != nil {
		t.Fatal(err)
	}
}

// ready waits until the server answers.
func (s *process) ready(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := s.running.Done()
	go func() { // a server that has ended will not answer
		select {
		case <-ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	// A linearizable read needs a leader.
	if _, err := pb.NewKVClient(s.conn).Range(ctx, &pb.RangeRequest{Key: []byte("x")}, grpc.WaitForReady(true)); err != nil {
		t.Fatalf("start etcd %s: %v\n%s", s.version, err, tail(s.dir+".log"))
	}
	r, err := pb.NewMaintenanceClient(s.conn).Status(ctx, &pb.StatusRequest{})
	if err != nil || !strings.HasPrefix(r.Version, s.version+".") {
		t.Fatalf("the server is of version %s, not %s: %v", r.GetVersion(), s.version, err)
	}
}

// end ends the server, unless it has already ended.
func (s *process) end(t *testing.T, signal syscall.Signal) {
	t.Helper()
	_ = s.conn.Close()
	// etcd ends by raising the signal again, so it has no exit code.
	if err := s.running.End(signal); errors.Is(err, launch.ErrStillRan) {
		t.Errorf("etcd %s: %v", s.version, err)
	}
}
