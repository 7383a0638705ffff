package client

import (
	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
)

func optionsCommand(f *connect.Program) *cobra.Command {
	return &cobra.Command{
		Use:         "options",
		Short:       "List the flags that every client command has",
		Annotations: map[string]string{cmdline.LocalAnnotation: "true"},
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			flags := connect.ClientFlags()
			for _, name := range connect.OwnFlagNames {
				flags.Lookup(name).Hidden = !terminal.IsHoldfast(cmd)
			}
			s := &terminal.Writer{Out: cmd.OutOrStdout()}
			s.Printf("The following options can be passed to any command:\n\n%s", terminal.Multiline(flags.FlagUsages()))
			if terminal.IsHoldfast(cmd) {
				s.Printf("\nEach is also read from HOLDFASTCTL_<NAME> or ETCDCTL_<NAME> in the environment.\n")
			}
			return s.Err
		}),
	}
}
