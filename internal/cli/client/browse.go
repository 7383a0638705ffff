package client

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/output"
	"holdfast/internal/holdfastpb"
)

// browse runs do with a client of holdfast.v1.Browse, the gRPC service behind ls, find, du, top and can.
func (f *program) browse(cmd *cobra.Command, do func(context.Context, holdfastpb.BrowseClient, *output.Printer) error) error {
	c, p, err := f.connect(cmd, output.BasicFormats)
	if err != nil {
		return err
	}
	return c.withExtension(cmd, func(ctx context.Context, client *clientv3.Client) error {
		return do(ctx, holdfastpb.NewBrowseClient(client.ActiveConnection()), p)
	})
}

// withExtension is withClient for gRPC services that only Holdfast has.
func (c *connector) withExtension(cmd *cobra.Command, do func(context.Context, *clientv3.Client) error) error {
	return c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
		err := do(ctx, client)
		if _, told := errors.AsType[*cmdline.Error](err); !told && status.Code(err) == codes.Unimplemented {
			return errors.New("the server does not support this request: it is an etcd, an earlier Holdfast or a proxy; point --endpoints at the members")
		}
		return err
	})
}

// withClient calls do with a client. There is no time limit, unless --command-timeout is given.
func (c *connector) withClient(cmd *cobra.Command, do func(context.Context, *clientv3.Client) error) error {
	client, err := c.open(c.spec.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, stop := c.commandContext(cmd)
	defer stop()
	err = c.failFast(ctx, client, func(ctx context.Context) error { return do(ctx, client) })
	if _, told := errors.AsType[*cmdline.Error](err); told || err == nil {
		return err
	}
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: plainError(ctx, err), Hint: c.hint(err, c.spec.Endpoints, c.timeout)}
}

// receiveAll passes each message of stream to visit. err is the error of the call that has opened stream.
func receiveAll[T any](stream grpc.ServerStreamingClient[T], err error, visit func(*T) error) error {
	for err == nil {
		var part *T
		if part, err = stream.Recv(); err == nil {
			err = visit(part)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
