package keyspace

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
)

// checkTTL refuses a --ttl that put cannot follow.
func (p *putFlags) checkTTL(cmd *cobra.Command, ttl int) error {
	switch {
	case !cmd.Flags().Changed("ttl"):
		return nil
	case ttl <= 0:
		return cmdline.BadArguments("--ttl must be at least one second; leave it out for a key that does not expire")
	case cmd.Flags().Changed("lease") || p.ignoreLease:
		return cmdline.BadArguments("--ttl grants a new lease, so it cannot be used with --lease or --ignore-lease")
	}
	return nil
}

// withNewLease grants a lease of ttl seconds, and calls put with the option that binds a key to that lease.
func withNewLease(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, ttl int64,
	put func(...clientv3.OpOption) error) error {
	lease, err := client.Grant(ctx, ttl)
	if err != nil {
		return fmt.Errorf("failed to grant lease (%w)", err)
	}
	err = put(clientv3.WithLease(lease.ID))
	switch {
	case err == nil && lease.TTL > ttl:
		cmdline.Warn(cmd, "the key expires after %d seconds, which is the shortest TTL of this cluster.", lease.TTL)
	case isRefusal(err): // after other errors, the put may still take effect
		if err := revokeIfUnused(ctx, client, lease.ID); err != nil {
			cmdline.Warn(cmd, "the new lease %016x stays until it expires: %v", lease.ID, err)
		}
	}
	return err
}

// isRefusal reports whether err shows that a request is no longer under way.
func isRefusal(err error) bool {
	code := status.Code(err)
	if known, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = known.Code()
	}
	return code == codes.InvalidArgument || code == codes.PermissionDenied || code == codes.ResourceExhausted
}

// revokeIfUnused revokes a lease without keys, which would count against a tenant's limit. It asks for the keys
// because a put has taken effect if only its response was too large.
func revokeIfUnused(ctx context.Context, client *clientv3.Client, id clientv3.LeaseID) error {
	lease, err := client.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
	if err != nil || len(lease.Keys) > 0 {
		return err
	}
	_, err = client.Revoke(ctx, id)
	return err
}
