package client

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
)

func completionCommand(f *connect.Program) *cobra.Command {
	return &cobra.Command{
		Use:   "completion [bash|zsh|fish|powershell]",
		Short: "Print a shell completion script",
		Long: `Print a shell completion script. For this session:

  bash:        source <(PROGRAM completion bash)
  zsh:         source <(PROGRAM completion zsh)
  fish:        PROGRAM completion fish | source
  powershell:  PROGRAM completion powershell | Out-String | Invoke-Expression

where PROGRAM is the name of this program. For all sessions, write the output into a file that your shell reads
when it starts, such as /etc/bash_completion.d/PROGRAM, or _PROGRAM in a directory of zsh's fpath.`,
		Annotations:           map[string]string{cmdline.LocalAnnotation: "true"},
		DisableFlagsInUseLine: true,
		ValidArgs:             []string{"bash", "zsh", "fish", "powershell"},
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			root, out := cmd.Root(), cmd.OutOrStdout()
			shell := strings.Join(args, " ")
			switch shell {
			case "bash":
				return root.GenBashCompletionV2(out, true)
			case "zsh":
				return root.GenZshCompletion(out)
			case "fish":
				return root.GenFishCompletion(out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return cmdline.WithExitCode(cmdline.ExitFailed, fmt.Errorf("%q is not a supported shell; choose one of bash, zsh, fish and powershell", shell))
		}),
	}
}
