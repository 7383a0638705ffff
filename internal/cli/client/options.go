package client

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func (f *program) optionsCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "options",
		Short:       "List the flags that every client command has",
		Annotations: map[string]string{localAnnotation: "true"},
		RunE: action(func(cmd *cobra.Command, args []string) error {
			flags := pflag.NewFlagSet("client", pflag.ContinueOnError)
			if g := new(globals); isHoldfast(cmd) {
				g.register(flags)
			} else {
				g.registerEtcdctl(flags)
			}
			s := &errWriter{w: cmd.OutOrStdout()}
			s.printf("The following options can be passed to any command:\n\n%s", multiline(flags.FlagUsages()))
			if isHoldfast(cmd) {
				s.printf("\nEach is also read from HOLDFASTCTL_<NAME> or ETCDCTL_<NAME> in the environment.\n")
			}
			return s.err
		}),
	}
}
