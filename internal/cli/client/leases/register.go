package leases

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
)

// RegisterCommand returns the command register.
func RegisterCommand(f *connect.Program) *cobra.Command {
	var ttl int
	var stdin bool
	cmd := &cobra.Command{
		Use:   "register <key> <value> [-- command arg ...]",
		Short: "Keep a key in the store until stopped, or while a command runs",
		Long: `Keep a key in the store until stopped, or while a command runs.

The key is on a lease, so it goes when this process or its machine does. After an outage, a restore or a deletion it is
written again. register never gives up, and reports each change on the standard error.

At first it replaces a key that has a lease, such as that of a crashed predecessor. Later it writes only if the key is
missing, so of two processes with one key, the earlier stands by. A key without a lease is refused at the start, with
exit code 1. So are a wrong password and a missing permission. The command is then stopped.

The command starts at once, and an outage never stops it. Its exit code is that of register. At SIGTERM, the key is
deleted before the command gets the signal. If holdfast itself is killed, Linux kills the command, but the command's
own children can survive.

` + signalHelp,
		Example: `  register /services/pay/m1 10.0.0.1:8080 --ttl=10s -- ./server
  register "/machines/$(hostname)" up`,
	}
	cmdline.TTLVar(cmd.Flags(), &ttl, "ttl", 10, "time to live of the lease")
	cmd.Flags().BoolVar(&stdin, "stdin", false, stdinUsage)
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		args, command := splitCommand(cmd, args)
		switch {
		case len(args) != 2 || cmd.ArgsLenAtDash() > 0 && len(command) == 0: // the value or the command is missing
			return cmdline.BadArguments("register takes a key and a value, and after -- an optional command")
		case args[0] == "":
			return cmdline.BadArguments("the key must not be empty")
		case ttl < 1:
			return cmdline.BadArguments("--ttl must be at least 1 s")
		case stdin && len(command) == 0:
			return cmdline.BadArguments("--stdin needs a command to run")
		}
		c, err := f.TextConnector(cmd)
		if err != nil {
			return err
		}
		cmdline.IgnoreBrokenPipe()
		r := &registration{session: newSession(cmd, c), connector: c, key: args[0], value: args[1], ttl: ttl}
		ctx, stop := r.catchSignals()
		defer stop()
		if len(command) == 0 {
			return r.maintain(ctx)
		}
		return r.run(&job{command: command, stdin: stdin, stopWhenLost: true})
	})
	return cmd
}

// run maintains the registration while a job runs.
func (r *registration) run(j *job) error {
	ctx, cancel := context.WithCancel(context.Background())
	var refusal error
	refused, done := make(chan loss, 1), make(chan struct{})
	// The key is written only once the command has started, so that a mistyped one displaces nobody.
	started := false
	j.afterStart = func() {
		started = true
		go func() {
			defer close(done)
			if refusal = r.maintain(ctx); refusal != nil {
				refused <- loss{certain: true, end: time.Now().Add(longestGrace)}
			}
		}()
	}
	withdraw := sync.OnceFunc(func() {
		if cancel(); started {
			<-done
		}
	})
	j.beforeTerm, j.onLoss = withdraw, func(loss) {}
	err := j.run(r.session, refused)
	if withdraw(); refusal != nil {
		return refusal
	}
	return err
}
