package parity

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"strconv"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"holdfast/internal/testkit/launch"
)

// Holdfast is a Holdfast server in a process of its own.
type Holdfast struct {
	*launch.Member
	conn *grpc.ClientConn
}

// holdfastServer returns the binary with the settings of all runs.
func holdfastServer(binary string, settings Settings) launch.Server {
	return launch.Holdfast(binary,
		"--heartbeat-interval", strconv.Itoa(tickMilliseconds),
		"--election-timeout", strconv.Itoa(electionMilliseconds),
		"--bcrypt-cost", strconv.Itoa(bcryptCost),
		"--auth-token", settings.authToken(), "--auth-token-ttl", strconv.Itoa(settings.tokenTTL()),
		"--quota-backend-bytes", strconv.FormatInt(settings.QuotaBytes, 10))
}

// StartHoldfast starts the binary on dir.
func StartHoldfast(binary, dir string, settings Settings) (*Holdfast, error) {
	m, err := launch.NewMember(holdfastServer(binary, settings), dir)
	if err != nil {
		return nil, err
	}
	h := &Holdfast{Member: m}
	if err := h.start(); err != nil {
		return h, err
	}
	return h, h.waitForHashes()
}

// emptyHash is what HashKV answers on a new etcd: the checksum of the name of an empty bucket.
var emptyHash = crc32.Checksum([]byte("key"), crc32.MakeTable(crc32.Castagnoli))

// waitForHashes waits until a new server answers HashKV as etcd does. A new cluster begins as the oldest builds would, and
// moves on when its only member has looked around.
func (h *Holdfast) waitForHashes() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		answer, err := pb.NewMaintenanceClient(h.conn).HashKV(ctx, &pb.HashKVRequest{})
		if err != nil || answer.Hash == emptyHash || answer.Header.Revision > 1 {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (h *Holdfast) start() error {
	err := h.Start()
	if err != nil {
		return err
	}
	if h.conn, err = dial(h.Client); err != nil {
		return err
	}
	if err := waitServing(h.conn, time.Minute, h.Done()); err != nil {
		h.stop(syscall.SIGKILL)
		return fmt.Errorf("start holdfast: %w\n%s", err, h.Diagnosis())
	}
	return nil
}

// stop sends the signal and waits for the end of the process.
func (h *Holdfast) stop(signal syscall.Signal) error {
	h.conn.Close()
	if err := h.End(signal); err != nil {
		return fmt.Errorf("holdfast ended badly after %v: %w\n%s", signal, err, h.Diagnosis())
	}
	return nil
}

// Name implements System.
func (h *Holdfast) Name() string { return "holdfast" }

// Conn implements System.
func (h *Holdfast) Conn() *grpc.ClientConn { return h.conn }

// Restart implements System.
func (h *Holdfast) Restart(how Restart) error {
	signal := syscall.SIGTERM
	if how == Kill {
		signal = syscall.SIGKILL
	}
	if err := h.stop(signal); err != nil {
		return err
	}
	return h.start()
}

// Close implements System. A server that ends with an error, or had ended before, is an error.
func (h *Holdfast) Close() error { return h.stop(syscall.SIGTERM) }

// Diagnosis implements System.
func (h *Holdfast) Diagnosis() string { return h.LogTail() }

// tail returns the last 4 KiB of a file, or says why it cannot.
func tail(path string) string {
	content, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(content[max(0, len(content)-4096):])
}
