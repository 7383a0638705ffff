package client

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/shell"
)

const (
	// completionTimeout is how long a shell waits for the cluster.
	completionTimeout = 2 * time.Second
	// maxCompletions limits the requests for one completion of keys.
	maxCompletions = 200
)

// addCompletions lets a shell complete the first argument of the commands that take a key or a member.
func addCompletions(f *connect.Program, commands []*cobra.Command) {
	for _, c := range commands {
		switch {
		case slices.Contains([]string{"get", "put", "del", "watch", "edit", "export", "ls", "du", "history", "undelete"}, c.Name()):
			c.ValidArgsFunction = completeFrom(f, keysAfter)
		case c.Name() == "move-leader":
			c.ValidArgsFunction = completeFrom(f, memberNames)
		case c.Name() == "member":
			for _, sub := range c.Commands() {
				if sub.Name() != "add" && sub.Name() != "list" {
					sub.ValidArgsFunction = completeFrom(f, memberNames)
				}
			}
		}
	}
}

// completeFrom returns a shell completion for a command's first argument, whose
// candidates list fetches from the cluster. It never asks for a password, and
// prints no errors.
func completeFrom(f *connect.Program, list func(ctx context.Context, client *clientv3.Client, typed string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) (found []string, directive cobra.ShellCompDirective) {
		cmd.SetIn(strings.NewReader(""))
		cmd.SetErr(io.Discard)
		if c, err := f.Connector(cmd); err == nil && len(args) == 0 {
			c.Timeout, c.Diagnoses = completionTimeout, false
			_ = c.Request(func(ctx context.Context, client *clientv3.Client) error {
				found = list(ctx, client, typed)
				return nil
			})
		}
		// Drop words that need quoting: completion scripts read one word a line, and bash's script expands it.
		found = slices.DeleteFunc(found, func(word string) bool { return shell.Quote(word) != word })
		if slices.ContainsFunc(found, func(word string) bool { return strings.HasSuffix(word, "/") }) {
			directive = cobra.ShellCompDirectiveNoSpace
		}
		return found, directive | cobra.ShellCompDirectiveNoFileComp
	}
}

// keysAfter returns the completions of typed: the keys that begin with it, each
// cut after its next slash. Each request fetches one key, and the next skips
// all keys under the prefix just found.
func keysAfter(ctx context.Context, client *clientv3.Client, typed string) (found []string) {
	for from := max(typed, "\x00"); len(found) < maxCompletions; {
		r, err := client.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(typed)), clientv3.WithLimit(1), clientv3.WithKeysOnly(), clientv3.WithSerializable())
		if err != nil || len(r.Kvs) == 0 {
			break
		}
		key := string(r.Kvs[0].Key)
		from = key + "\x00"
		if i := strings.IndexByte(key[len(typed):], '/'); i >= 0 {
			key = key[:len(typed)+i+1]
			from = clientv3.GetPrefixRangeEnd(key)
		}
		found = append(found, key)
	}
	return found
}

func memberNames(ctx context.Context, client *clientv3.Client, _ string) (found []string) {
	if r, err := client.MemberList(ctx, clientv3.WithSerializable()); err == nil {
		for _, m := range r.Members {
			found = append(found, m.Name)
		}
	}
	return found
}
