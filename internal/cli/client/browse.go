package client

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
)

// browse runs do on a client of holdfast.v1.Browse, the gRPC service behind ls, find, du, top and can.
func (c *connector) browse(cmd *cobra.Command, do func(context.Context, holdfastpb.BrowseClient) error) error {
	return c.withExtension(cmd, func(ctx context.Context, client *clientv3.Client) error {
		return do(ctx, holdfastpb.NewBrowseClient(client.ActiveConnection()))
	})
}

// withExtension calls do with a client, for gRPC services that only Holdfast has. There is no time limit, unless
// --command-timeout is given.
func (c *connector) withExtension(cmd *cobra.Command, do func(context.Context, *clientv3.Client) error) error {
	client, err := c.open(c.spec.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	commandCtx, stop := c.commandContext(cmd)
	defer stop()
	ctx, refuse := context.WithCancelCause(commandCtx)
	defer refuse(nil)
	go c.cancelOnTLSError(ctx, client, refuse)
	err = do(ctx, client)
	if err == nil {
		return nil
	}
	if refusal, ok := errors.AsType[*exitError](context.Cause(ctx)); ok {
		return refusal
	}
	if _, ok := errors.AsType[*exitError](err); ok {
		return err
	}
	hint := c.hint(err, c.spec.Endpoints, c.timeout)
	if status.Code(err) == codes.Unimplemented {
		err = errors.New("the server does not support this request: it is an etcd, an earlier Holdfast or a proxy; point --endpoints at the members")
	} else {
		err = plainError(ctx, err)
	}
	return &exitError{code: exitFailed, err: err, hint: hint}
}
