package connect

import (
	"fmt"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
)

// KeyRange converts the arguments of get and del: a single key, a range from the first key up to the second
// (exclusive), all keys with a prefix, or all keys from a key on. With the last two, an empty key means all keys.
func KeyRange(args []string, prefix, fromKey bool) (string, []clientv3.OpOption, error) {
	if prefix && fromKey {
		return "", nil, cmdline.BadArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one")
	}
	key := args[0]
	if len(args) > 1 {
		if prefix || fromKey {
			return "", nil, cmdline.BadArguments("too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
		}
		return key, []clientv3.OpOption{clientv3.WithRange(args[1])}, nil
	}
	switch {
	case key == "" && (prefix || fromKey):
		// Keys are not empty, so the lowest possible key is a zero byte.
		return "\x00", []clientv3.OpOption{clientv3.WithFromKey()}, nil
	case prefix:
		return key, []clientv3.OpOption{clientv3.WithPrefix()}, nil
	case fromKey:
		return key, []clientv3.OpOption{clientv3.WithFromKey()}, nil
	}
	return key, nil, nil
}

// OptionIf returns option if on is set, and otherwise one that changes nothing.
func OptionIf(on bool, option clientv3.OpOption) clientv3.OpOption {
	if !on {
		return func(*clientv3.Op) {}
	}
	return option
}

// AddConsistencyFlag defines --consistency.
func AddConsistencyFlag(cmd *cobra.Command, value *string) {
	cmd.Flags().StringVar(value, "consistency", "l", ConsistencyUsage)
	cmdline.CompleteWith(cmd, "consistency", "l", "s")
}

// ConsistencyUsage is the help of --consistency.
const ConsistencyUsage = "l for a linearizable read, s for a serializable one, which one member answers alone"

// ConsistencyOption converts the value of --consistency, with etcdctl's error.
func ConsistencyOption(value string) (clientv3.OpOption, error) {
	if value != "l" && value != "s" {
		return nil, cmdline.WithExitCode(cmdline.ExitBadFeature, fmt.Errorf("unknown consistency flag %q", value))
	}
	return OptionIf(value == "s", clientv3.WithSerializable()), nil
}
