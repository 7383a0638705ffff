package daemon_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"

	"holdfast/internal/daemon"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// TestCloseDoesNotWaitForEver checks a member that has failed while a goroutine is blocked in a
// disk operation. Done must report the failure at once, and Close must return after a time limit,
// with an error that says that files are still open.
func TestCloseDoesNotWaitForEver(t *testing.T) {
	t.Parallel()
	var hang, fail atomic.Bool
	over := make(chan struct{})
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch {
		case hang.Load() && isSync(op) && inLog(op):
			<-over
		case fail.Load() && needsRoom(op) && !inLog(op):
			return syscall.EIO
		}
		return nil
	}))
	m := start(t, settings(), inMemory(disk))
	c := testClient(t, m.ClientEndpoints()[0])
	for range 10 { // enough for the store to start a flush
		if _, err := c.Put(within(t), "a", string(make([]byte, 8<<10))); err != nil {
			t.Fatal(err)
		}
	}
	hang.Store(true)
	go func() { _, _ = c.Put(within(t), "b", "never answered") }()
	fail.Store(true)
	select {
	case <-m.Done():
	case <-time.After(waitTimeout):
		t.Fatal("the failure is not told while a goroutine hangs")
	}
	if !errors.Is(m.Err(), syscall.EIO) {
		t.Errorf("Err: %v", m.Err())
	}
	err := m.Close()
	if !errors.Is(err, daemon.ErrStillOpen) || !errors.Is(err, syscall.EIO) {
		t.Errorf("Close: %v", err)
	}
	close(over)
}

// TestCloseWaitsForTransfers closes a member while a transfer reads a table. The goroutine of a transfer outlives its
// call, and Pebble panics if it is closed while a table is being read.
func TestCloseWaitsForTransfers(t *testing.T) {
	const keys = 8
	for method, request := range map[string]any{
		holdfastpb.Cluster_Backup_FullMethodName: &holdfastpb.BackupRequest{},
		holdfastpb.History_Keys_FullMethodName:   &holdfastpb.KeysRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: keys},
	} {
		membertest.RunVirtual(t, path.Base(method), func(t *testing.T) {
			reading, resume := make(chan struct{}), make(chan struct{})
			block := sync.OnceFunc(func() { close(reading); <-resume })
			o := inMemory(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && bytes.Contains(debug.Stack(), []byte(").sendWithTimeout")) {
					block()
				}
				return nil
			})))
			m := start(t, settings(), o)
			c := testClient(t, m.ClientEndpoints()[0])
			for i := range keys {
				if _, err := c.Put(within(t), fmt.Sprint("k", i), strings.Repeat(rand.Text(), 1000)); err != nil {
					t.Fatal(err)
				}
			}
			if err := m.Close(); err != nil { // the next start has the keys only in tables
				t.Fatal(err)
			}

			core, warnings := observer.New(zap.WarnLevel)
			o.Logger = zap.New(core)
			m = start(t, settings(), o)
			ctx, cancel := context.WithCancel(within(t))
			defer cancel()
			stream, err := testClient(t, m.ClientEndpoints()[0]).ActiveConnection().NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
			if err != nil {
				t.Fatal(err)
			}
			if err := stream.SendMsg(request); err != nil {
				t.Fatal(err)
			}
			select {
			case <-reading:
			case <-ctx.Done():
				t.Fatal("the transfer reads no table")
			}
			cancel()
			time.AfterFunc(500*time.Millisecond, func() { close(resume) })
			if err := m.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
			select {
			case <-resume:
			default:
				t.Error("Close has returned while a table is being read")
			}
			for _, w := range warnings.FilterMessageSnippet("closing").All() {
				t.Errorf("%s %v", w.Message, w.ContextMap())
			}
		})
	}
}
