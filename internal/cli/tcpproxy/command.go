package tcpproxy

import (
	"errors"
	"net"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/lib/logqueue"
)

// Command returns the command gateway with its subcommand start.
func Command() *cobra.Command {
	c := &cobra.Command{Use: "gateway", Short: "Pass TCP connections on to the members of a cluster"}
	c.AddCommand(startCommand())
	return c
}

func startCommand() *cobra.Command {
	var d Discovery
	var listen string
	var pause time.Duration
	c := &cobra.Command{
		Use:   "start",
		Short: "Start the gateway",
		Long: "Listens for clients and passes each connection on to one of the endpoints, byte by byte. TLS stays between the client and " +
			"the member, whose certificate must include the name that clients use for the gateway.",
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cmdline.BadArguments("gateway start takes no arguments, and got %q", args)
			}
			if pause <= 0 {
				return cmdline.BadArguments("--retry-delay is %v, but must be above 0", pause)
			}
			cmdline.IgnoreBrokenPipe()
			logger := logqueue.NewProduction(zap.InfoLevel)
			defer func() { _ = logger.Sync() }()
			endpoints, records, err := d.Find(logger)
			if err != nil {
				return err
			}
			targets, err := Targets(endpoints, records)
			if err != nil {
				return err
			}
			if err := checkNoLoop(listen, targets); err != nil {
				return err
			}
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return err
			}
			ctx, stop := cmdline.UntilSignal(cmd.Context())
			defer stop()
			logger.Info("ready to proxy client requests", zap.Stringer("address", l.Addr()), zap.Strings("endpoints", endpoints))
			_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // for a systemd unit with Type=notify
			if err := New(targets, pause, logger).Serve(ctx, l); err != nil {
				return errors.Join(errors.New("the gateway stopped"), err)
			}
			return nil
		}),
	}
	f := c.Flags()
	f.StringVar(&listen, "listen-addr", "127.0.0.1:23790", "`host:port` to listen on for clients")
	f.StringSliceVar(&d.Given, "endpoints", []string{"127.0.0.1:2379"}, "members to pass connections on to, separated by commas")
	f.StringVar(&d.Domain, "discovery-srv", "", "DNS `domain` whose SRV records list the members")
	f.StringVar(&d.Service, "discovery-srv-name", "", "`suffix` of the service name in the SRV records")
	f.BoolVar(&d.Insecure, "insecure-discovery", false, "use all members in the SRV records, not only reachable ones with https")
	cmdline.DurationVar(f, &pause, "retry-delay", time.Minute,
		"how long to wait before retrying an unreachable member")
	f.StringVar(&d.CAFile, "trusted-ca-file", "", "`file` of CA certificates (PEM); it is read, but discovery checks no certificates")
	return c
}
