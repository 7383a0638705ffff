package keyspace

import (
	"context"
	"errors"
	"io"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

// putFlags has the flags of put, which can also be used in a line of a transaction.
type putFlags struct {
	lease       string
	prevKV      bool
	ignoreValue bool
	ignoreLease bool
}

func (p *putFlags) register(fs *pflag.FlagSet) {
	fs.StringVar(&p.lease, "lease", "0", "`id` of the lease to bind the key to, in hexadecimal (0 means none)")
	fs.BoolVar(&p.prevKV, "prev-kv", false, "show the key and value as they were before")
	fs.BoolVar(&p.ignoreValue, "ignore-value", false, "keep the value that the key has")
	fs.BoolVar(&p.ignoreLease, "ignore-lease", false, "keep the lease that the key has")
}

// PutCommand returns the command put.
func PutCommand(f *connect.Program) *cobra.Command {
	flags := &putFlags{}
	cmd := &cobra.Command{
		Use:   "put <key> [value]",
		Short: "Put a value under a key",
		Long: `Put a value under a key.

Without [value], and unless --ignore-value is set, the value is all that comes from standard input, to the last
byte, its final newline included. An argument that begins with a dash would be taken for a flag; put -- before
it.

With --ttl, the key gets a new lease of its own, and is deleted when that lease expires.`,
		Example: `  put greeting hello
  put -- greeting -5
  put session alive --ttl=10m
  put motd < /etc/motd`,
	}
	flags.register(cmd.Flags())
	var ttl int // not one of putFlags, because a transaction cannot grant a lease
	cmdline.TTLVar(cmd.Flags(), &ttl, "ttl", 0, "delete the key after this time")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		if err := flags.checkTTL(cmd, ttl); err != nil {
			return err
		}
		if len(args) == 1 && !flags.ignoreValue {
			terminal.PrintIfInteractive(cmd, "Type the value. Ctrl-D at the beginning of a line ends it.")
		}
		stdin := &boundedInput{in: cmd.InOrStdin(), limit: connect.RequestLimit(cmd)}
		key, value, opts, err := flags.options(args, stdin)
		if err != nil {
			return err
		}
		return f.Call(cmd, output.UsualFormats, func(ctx context.Context, client *clientv3.Client) (output.Reply, error) {
			var resp *clientv3.PutResponse
			put := func(more ...clientv3.OpOption) (err error) {
				resp, err = client.Put(ctx, key, value, append(opts, more...)...)
				return err
			}
			if ttl > 0 {
				err = withNewLease(ctx, cmd, client, int64(ttl), put)
			} else {
				err = put()
			}
			return output.PutReply((*pb.PutResponse)(resp)), err
		})
	})
	return cmd
}

// options converts arguments and flags to a key, a value and options for the request. It reads the
// value from stdin if args has none.
func (p *putFlags) options(args []string, stdin io.Reader) (key, value string, opts []clientv3.OpOption, err error) {
	refuse := func(format string, args ...any) (string, string, []clientv3.OpOption, error) {
		return "", "", nil, cmdline.BadArguments(format, args...)
	}
	if len(args) == 0 || len(args) > 2 {
		return refuse("put command needs 1 argument and input from stdin or 2 arguments")
	}
	key = args[0]
	switch {
	case p.ignoreValue:
		if len(args) > 1 {
			return refuse("put command needs only 1 argument when 'ignore-value' is set")
		}
	case len(args) == 2:
		value = args[1]
	default:
		read, err := io.ReadAll(stdin)
		if errors.Is(err, errInputTooLarge) {
			return "", "", nil, err
		} else if err != nil || len(read) == 0 {
			return refuse("put command needs 1 argument and input from stdin or 2 arguments")
		}
		value = string(read)
	}
	id, err := strconv.ParseInt(p.lease, 16, 64)
	if err != nil {
		return refuse("bad lease ID (%w), expecting ID in Hex", err)
	}
	return key, value, []clientv3.OpOption{
		clientv3.WithLease(clientv3.LeaseID(id)), connect.OptionIf(p.prevKV, clientv3.WithPrevKV()),
		connect.OptionIf(p.ignoreValue, clientv3.WithIgnoreValue()), connect.OptionIf(p.ignoreLease, clientv3.WithIgnoreLease()),
	}, nil
}
