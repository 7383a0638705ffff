package client

import (
	"github.com/spf13/cobra"
)

func (f *program) optionsCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "options",
		Short:       "List the flags that every client command has",
		Annotations: map[string]string{localAnnotation: "true"},
		RunE: action(func(cmd *cobra.Command, args []string) error {
			flags := clientFlags()
			flags.Lookup("context").Hidden = !isHoldfast(cmd)
			s := &errWriter{w: cmd.OutOrStdout()}
			s.printf("The following options can be passed to any command:\n\n%s", multiline(flags.FlagUsages()))
			if isHoldfast(cmd) {
				s.printf("\nEach is also read from HOLDFASTCTL_<NAME> or ETCDCTL_<NAME> in the environment.\n")
			}
			return s.err
		}),
	}
}
