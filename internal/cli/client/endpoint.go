package client

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func (f *program) endpointCommand() *cobra.Command {
	var cluster bool
	cmd := &cobra.Command{
		Use:   "endpoint <subcommand>",
		Short: "Query individual members: health, status, hashkv",
	}
	cmd.PersistentFlags().BoolVar(&cluster, "cluster", false, "ask all members of the cluster, found through the given endpoints")
	cmd.PersistentFlags().Lookup("cluster").Annotations = map[string][]string{settingAnnotation: {"true"}}
	cmd.AddCommand(f.endpointHealthCommand(&cluster), f.endpointStatusCommand(&cluster), f.endpointHashCommand(&cluster))
	return cmd
}

func (f *program) endpointStatusCommand(cluster *bool) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the status of each endpoint",
		Long: `Show the status of each endpoint.

In the simple format a line holds, separated by commas: endpoint, member id, version, storage version, size of the
store, how much of it is in use, the percentage that is not, quota, whether it is the leader, whether it is a learner, Raft
term, Raft index, applied Raft index, errors, version to downgrade to, whether a downgrade is under way.`,
		RunE: action(func(cmd *cobra.Command, args []string) error {
			c, p, err := f.endpointConnector(cmd)
			if err != nil {
				return err
			}
			var all []endpointStatus
			var note string
			err = c.eachEndpoint(cmd, *cluster, "status", func(ctx context.Context, client *clientv3.Client, endpoint string) error {
				resp, err := client.Status(ctx, endpoint)
				if err == nil {
					all = append(all, endpointStatus{endpoint, (*pb.StatusResponse)(resp)})
					if note == "" {
						note = machineVersionNotice(ctx, cmd, client)
					}
				}
				return err
			})
			if shown := p.print(statusReply(all)); shown != nil {
				return shown
			}
			if note != "" {
				fmt.Fprintln(cmd.ErrOrStderr(), note)
			}
			return err
		}),
	}
}

func (f *program) endpointHashCommand(cluster *bool) *cobra.Command {
	var rev int64
	cmd := &cobra.Command{
		Use:   "hashkv",
		Short: "Show the hash of the keys and their history on each endpoint",
	}
	cmd.PersistentFlags().Int64Var(&rev, "rev", 0, "hash up to this revision (0 means the latest)")
	cmd.RunE = action(func(cmd *cobra.Command, args []string) error {
		c, p, err := f.endpointConnector(cmd)
		if err != nil {
			return err
		}
		var all []endpointHash
		err = c.eachEndpoint(cmd, *cluster, "hash", func(ctx context.Context, client *clientv3.Client, endpoint string) error {
			resp, err := client.HashKV(ctx, endpoint, rev)
			if err == nil {
				all = append(all, endpointHash{endpoint, (*pb.HashKVResponse)(resp)})
			}
			return err
		})
		return cmp.Or(p.print(hashReply(all)), err)
	})
	return cmd
}

func (f *program) endpointConnector(cmd *cobra.Command) (*connector, *printer, error) {
	c, err := f.connector(cmd)
	if err != nil {
		return nil, nil, err
	}
	if cmd.Name() == "status" {
		f.globals.preferTable(cmd)
	}
	p, err := f.globals.printer(cmd, endpointFormats)
	return c, p, err
}

// endpoints returns the given endpoints. With cluster, it returns the client URLs of all members instead.
func (c *connector) endpoints(cluster bool, options ...clientv3.OpOption) ([]string, error) {
	if !cluster {
		return c.spec.Endpoints, nil
	}
	var all []string
	err := c.request(func(ctx context.Context, client *clientv3.Client) error {
		resp, err := client.MemberList(ctx, options...)
		if err != nil {
			return fmt.Errorf("failed to fetch endpoints from etcd cluster member list: %w", err)
		}
		for _, member := range resp.Members {
			all = append(all, member.ClientURLs...)
		}
		return nil
	})
	return all, err
}

// eachEndpoint calls ask for each endpoint in turn. It prints failures on standard error, continues
// with the next endpoint, and returns the last failure.
func (c *connector) eachEndpoint(cmd *cobra.Command, cluster bool, what string, ask func(context.Context, *clientv3.Client, string) error) error {
	endpoints, err := c.endpoints(cluster)
	if err != nil {
		return err
	}
	var last error
	for _, endpoint := range endpoints {
		err := c.at(endpoint).request(func(ctx context.Context, client *clientv3.Client) error { return ask(ctx, client, endpoint) })
		if err == nil {
			continue
		}
		if ExitCode(err) != exitFailed {
			return err
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "Failed to get the %s of endpoint %s (%v)\n", what, endpoint, err)
		last = err
	}
	return last
}
