package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/launch"
)

// A place has the data directory, the addresses and the cluster of a server.
type place struct {
	dir          string
	client, peer string // host and port
	name         string
	cluster      string       // value of the initial cluster
	state        string       // "new" or "existing"
	identity     *identity    // certificate for clients, or nil
	relay        net.Listener // where other members reach peer with a delay, or nil
	syncDelay    time.Duration
	disk         *faultyDisk // instead of syncDelay, or nil
	network      *network
	group        uint32 // by which the firewall of the network knows the server
}

// A server is a running process of a system.
type server struct {
	place
	system  system
	process *exec.Cmd
	ended   chan struct{}
	exit    error
}

// startTimeout is the time limit until a server answers, with a million keys after a kill.
const startTimeout = 5 * time.Minute

// launch starts a cluster of one server with the directory dir, and does not wait for it.
func launchOne(s system, dir string, i *identity) (*server, error) {
	v, err := locate(s, dir, "default")
	if err != nil {
		return nil, err
	}
	v.identity, v.cluster, v.state = i, v.entry(), "new"
	return v, v.exec()
}

// locate chooses the addresses of a new server.
func locate(s system, dir, name string) (*server, error) {
	client, err := launch.FreeAddress()
	if err != nil {
		return nil, err
	}
	peer, err := launch.FreeAddress()
	if err != nil {
		return nil, err
	}
	return &server{system: s, place: place{dir: dir, client: client, peer: peer, name: name}}, nil
}

// entry returns the server's part of an initial cluster.
func (p place) entry() string { return p.name + "=" + p.advertisedPeerURL() }

func (p place) peerURL(address string) string {
	if p.identity != nil && p.identity.mutual {
		return "https://" + address
	}
	return "http://" + address
}

func (p place) advertisedPeerURL() string {
	if p.relay != nil {
		return p.peerURL(p.relay.Addr().String())
	}
	return p.peerURL(p.peer)
}

func (v *server) exec() error {
	command := v.system.command(v.place)
	v.process = exec.Command(command[0], command[1:]...)
	// the settings must only come from the command (B1)
	v.process.Env = slices.DeleteFunc(os.Environ(), func(e string) bool {
		return strings.HasPrefix(e, "HOLDFAST_") || strings.HasPrefix(e, "ETCD_")
	})
	log, err := os.OpenFile(v.dir+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	v.process.Stdout, v.process.Stderr = log, log
	// servers must end with this process
	v.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if v.network != nil {
		v.process.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(os.Getuid()), Gid: v.group}
	}
	withDisk := func(f func() error) error { return withSlowSyncs(v.syncDelay, f) }
	if v.disk != nil {
		withDisk = v.disk.around
	}
	process, ended, started := v.process, make(chan struct{}), make(chan error, 2)
	v.ended = ended
	go func() {
		defer close(ended)
		// The thread that has started the process must last as long, because its end sends the signal.
		runtime.LockOSThread()
		started <- withDisk(func() error {
			if err := v.network.enter(); err != nil {
				return err
			}
			err := process.Start()
			if started <- err; err == nil {
				v.exit = process.Wait()
			}
			return nil
		})
	}()
	if err := <-started; err != nil {
		v.process = nil
		return fmt.Errorf("start %s: %w", v.system.name, err)
	}
	return nil
}

// start starts a server with an empty directory, and waits until it answers. If i is not nil, it
// uses TLS.
func start(ctx context.Context, s system, dir string, i *identity) (*server, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	v, err := launchOne(s, dir, i)
	if err != nil {
		return nil, err
	}
	if _, err := v.answers(ctx, nil); err != nil {
		v.stop(syscall.SIGKILL)
		return nil, err
	}
	return v, nil
}

// answers waits until a linearizable read of key succeeds, and returns the duration. If key is not
// nil, it must exist.
func (v *server) answers(ctx context.Context, key []byte) (time.Duration, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	conn, err := v.dial()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	wanted := key
	if wanted == nil {
		wanted = []byte("absent")
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		r, err := pb.NewKVClient(conn).Range(attempt, &pb.RangeRequest{Key: wanted})
		cancel()
		took := time.Since(began)
		switch {
		case err == nil && key != nil && len(r.Kvs) == 0:
			return took, fmt.Errorf("%s has lost the key %q", v.system.name, key)
		case err == nil:
			return took, nil
		}
		select {
		case <-v.ended:
			return took, fmt.Errorf("%s ended while starting (%w):\n%s", v.system.name, v.exit, v.logTail())
		case <-ctx.Done():
			return took, fmt.Errorf("%s does not answer: %w\n%s", v.system.name, err, v.logTail())
		case <-time.After(time.Millisecond):
		}
	}
}

// stop sends the signal and waits until the process has ended.
func (v *server) stop(signal syscall.Signal) error {
	if err := v.process.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-v.ended:
		return nil
	case <-time.After(time.Minute):
		v.process.Process.Kill()
		<-v.ended
		return fmt.Errorf("%s did not end within a minute of %v and was killed", v.system.name, signal)
	}
}

func (v *server) pid() int { return v.process.Process.Pid }

func (v *server) logTail() string {
	log, _ := os.ReadFile(v.dir + ".log")
	return string(log[max(0, len(log)-2048):])
}

func (v *server) dial() (*grpc.ClientConn, error) {
	how := insecure.NewCredentials()
	if v.identity != nil {
		how = credentials.NewTLS(v.identity.client)
	}
	return grpc.NewClient("passthrough:///"+v.client,
		grpc.WithTransportCredentials(how),
		grpc.WithContextDialer(v.network.dial),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)),
		// try a server that is starting every few milliseconds
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 2 * time.Millisecond, Multiplier: 1, MaxDelay: 2 * time.Millisecond},
			MinConnectTimeout: 20 * time.Second,
		}))
}
