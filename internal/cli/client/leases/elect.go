package leases

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
)

// ElectCommand returns the command elect.
func ElectCommand(f *connect.Program) *cobra.Command {
	var listen bool
	cmd := &cobra.Command{
		Use:   "elect <name> [proposal]",
		Short: "Take part in an election, or observe its leader",
		Long: `Take part in an election, or observe its leader.

With a proposal the command waits until it is elected, shows its key and proposal, and stays leader until it is stopped. With
--listen it shows the leader and every change.`,
		Example: `  elect boss "$(hostname)"
  elect boss --listen`,
	}
	cmd.Flags().BoolVarP(&listen, "listen", "l", false, "observe the leader instead of taking part")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) != 1 && len(args) != 2:
			return cmdline.BadArguments("elect takes one election name argument and an optional proposal argument")
		case len(args) == 1 && !listen:
			return cmdline.BadArguments("no proposal argument but -l not set")
		case len(args) == 2 && listen:
			return cmdline.BadArguments("proposal given but -l is set")
		}
		return untilSignal(f, cmd, func(ctx context.Context, client *clientv3.Client, p *output.Printer) error {
			session, err := newSession(ctx, client, 0)
			if err != nil {
				return err
			}
			election := concurrency.NewElection(session, args[0])
			if listen {
				return observeElection(ctx, election, p)
			}
			return campaign(ctx, cmd, client, session, election, args[1], p)
		})
	})
	return cmd
}

// observeElection prints each leader and its proposals until ctx ends.
func observeElection(ctx context.Context, election *concurrency.Election, p *output.Printer) error {
	for leader := range election.Observe(ctx) {
		if err := p.Print(output.GetReply((*pb.RangeResponse)(leader))); err != nil {
			return err
		}
	}
	if ctx.Err() == nil {
		return errors.New("elect: observer lost")
	}
	return nil
}

// campaign campaigns with a proposal, and then leads until ctx ends.
func campaign(ctx context.Context, cmd *cobra.Command, client *clientv3.Client, session *concurrency.Session, election *concurrency.Election, proposal string, p *output.Printer) error {
	err := whileWaiting(ctx, cmd, client, func(ctx context.Context) error { return election.Campaign(ctx, proposal) })
	if err != nil {
		return err
	}
	have, err := client.Get(ctx, election.Key())
	if err != nil {
		return err
	}
	if err := p.Print(output.GetReply((*pb.RangeResponse)(have))); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return release(client, election.Resign)
	case <-session.Done():
		return errors.New("elect: session expired")
	}
}
