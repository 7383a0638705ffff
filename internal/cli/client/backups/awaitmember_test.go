package backups

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// onWrite is a writer that calls a function.
type onWrite func(text string)

func (f onWrite) Write(p []byte) (int, error) { f(string(p)); return len(p), nil }

// holdfast gives up on a member that is down. etcdctl says that it waits, and goes on when the member is back.
func TestAwaitMember(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // nothing answers there yet
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{l.Addr().String()}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const timeout = 50 * time.Millisecond
	err = awaitMember(ctx, &cobra.Command{Use: "holdfast"}, client, timeout)
	if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		t.Errorf("holdfast has ended with %v, and its context with %v", err, ctx.Err())
	}

	server, etcdctl, said := grpc.NewServer(), &cobra.Command{Use: "etcdctl"}, ""
	defer server.Stop()
	etcdctl.SetErr(onWrite(func(text string) {
		said = text
		go func() { _ = server.Serve(l) }()
	}))
	if err := awaitMember(ctx, etcdctl, client, timeout); err != nil || !strings.Contains(said, l.Addr().String()) {
		t.Errorf("etcdctl has ended with %v, and said %q", err, said)
	}
}
