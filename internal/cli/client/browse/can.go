package browse

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/holdfastpb"
)

// permissionResult says whether a user may access a range of keys, and by which roles. Together: only all Roles
// together allow it. Partly: only some of the keys are allowed. Open: authentication is disabled.
type permissionResult struct {
	Allowed  bool     `json:"allowed"`
	Roles    []string `json:"roles,omitempty"`
	Together bool     `json:"together,omitempty"`
	Partly   bool     `json:"partly,omitempty"`
	Open     bool     `json:"open,omitempty"`
}

// sentence returns the answer for people.
func (p permissionResult) sentence() string {
	switch {
	case p.Open:
		return "yes: authentication is disabled, so everybody may"
	case p.Allowed && p.Together:
		return "yes, by these roles together: " + strings.Join(p.Roles, ", ")
	case p.Allowed && len(p.Roles) == 1:
		return "yes, by the role " + p.Roles[0]
	case p.Allowed:
		return "yes, by each of these roles: " + strings.Join(p.Roles, ", ")
	case p.Partly:
		return "no, only a part of these keys"
	}
	return "no"
}

// CanCommand returns the command can.
func CanCommand(f *connect.Program) *cobra.Command {
	var prefix, fromKey bool
	cmd := &cobra.Command{
		Use:   "can <user> read|write <key> [range_end]",
		Short: "Check whether a user may read or write a key, and by which role",
		Long: `Check whether a user may read or write a key, or all keys of a range, and by which role. It exits with 0 for yes, and with 1 for no.

Users may ask about themselves. The role root may ask about everybody.`,
		Example: `  can alice read /shop/price
  can alice write /shop/ --prefix`,
	}
	cmd.Flags().BoolVar(&prefix, "prefix", false, "ask about all keys that begin with the given one")
	cmd.Flags().BoolVar(&fromKey, "from-key", false, "ask about all keys from the given one on, in byte order")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if len(args) < 3 || args[1] != "read" && args[1] != "write" {
			return cmdline.BadArguments("can needs a user, read or write, and a key, as in: can alice read /shop/price")
		}
		key, opts, err := connect.KeyRange(args[2:], prefix, fromKey)
		if err != nil {
			return err
		}
		op := clientv3.OpGet(key, opts...)
		return f.Browse(cmd, func(ctx context.Context, client holdfastpb.BrowseClient, p *output.Printer) error {
			ctx, cancel := context.WithTimeout(ctx, f.Globals.CommandTimeout)
			defer cancel()
			r, err := client.Can(ctx, &holdfastpb.CanRequest{User: args[0], Key: op.KeyBytes(), RangeEnd: op.RangeBytes(), Write: args[1] == "write"})
			if err != nil {
				return err
			}
			result := permissionResult{r.Allowed, r.Roles, r.Together, r.Partly, r.Open}
			if err := p.Print(output.SentenceReply(result, "%s", result.sentence())); err != nil {
				return err
			}
			if !r.Allowed {
				return cmdline.Exit(cmdline.ExitFailed, errors.New("the user may not"))
			}
			return nil
		})
	})
	return cmd
}
