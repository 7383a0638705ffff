package access

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/logins"
	"holdfast/internal/feature/diagnose/remedy"
)

// A loginChange returns the users after a change, and whether the change can take the login of root away.
type loginChange func(before logins.Users) (after logins.Users, matters bool)

func enabling(users logins.Users) (logins.Users, bool) { return users, !users.AuthEnabled }

// losingRoot is the deletion of users, or the revocation of their role root. The cluster refuses both for the user root.
func losingRoot(names ...string) loginChange {
	return func(users logins.Users) (_ logins.Users, matters bool) {
		for _, name := range names {
			if name != "root" && slices.Contains(users.Roots, name) {
				users, matters = users.WithoutRoot(name), users.AuthEnabled
			}
		}
		return users, matters
	}
}

// losingPassword is the change to an empty password, which no member accepts.
func losingPassword(name string) loginChange {
	return func(users logins.Users) (logins.Users, bool) {
		return users.WithoutPassword(name), users.AuthEnabled && slices.Contains(users.Roots, name)
	}
}

// ConfirmDeletion warns if nobody could log in as root without these users, and then asks at a terminal.
func ConfirmDeletion(cmd *cobra.Command, c *connect.Connector, client *clientv3.Client, names []string) error {
	return confirmLockOut(cmd, c, client, losingRoot(names...))
}

// requestUnlessLockedOut is Connector.Request for a change after which nobody may be able to log in as root. In that
// case it warns first, and asks at a terminal. Under etcdctl's name it sends nothing but the request.
func requestUnlessLockedOut(cmd *cobra.Command, c *connect.Connector, change loginChange,
	request func(context.Context, *clientv3.Client) error,
) error {
	client, err := c.Open(c.Spec.Endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	if terminal.IsHoldfast(cmd) {
		if err := confirmLockOut(cmd, c, client, change); err != nil {
			return err
		}
	}
	return c.RequestWith(client, request)
}

// confirmLockOut returns nil if the change may go on. It may if the server cannot tell, as an etcd or an earlier
// release cannot.
func confirmLockOut(cmd *cobra.Command, c *connect.Connector, client *clientv3.Client, change loginChange) error {
	locksOut := false
	err := c.RequestWith(client, func(ctx context.Context, client *clientv3.Client) error {
		users, err := logins.AskUsers(ctx, client.ActiveConnection())
		if err != nil {
			return clientv3.ContextError(ctx, err)
		}
		if after, matters := change(users); !matters || !after.RootNeedsCertificate() {
			return nil
		}
		members, err := logins.AskMembers(ctx, client.ActiveConnection())
		locksOut = members.NoneIsKnownToAdmitByCertificate()
		return err
	})
	if err != nil && client.ActiveConnection().GetState() != connectivity.Ready {
		return err // the change would wait as long again, for the same error
	}
	if !locksOut {
		return nil
	}
	cmdline.Warn(cmd, "after this command, nobody can log in with the role root. No user with that role has a "+
		"password, and no member that answers takes users from certificates. The way back in needs a restart: "+
		"see %s.",
		remedy.InManual("operations/security.md#if-root-is-locked-out"))
	return cmdline.Confirm(cmd, "Continue?")
}
