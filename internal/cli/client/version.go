package client

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"
	etcdversion "go.etcd.io/etcd/api/v3/version"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

func versionCommand(f *connect.Program) *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "Print the version of this program and of its API",
		Annotations: map[string]string{cmdline.LocalAnnotation: "true"},
		RunE: cmdline.Action(func(cmd *cobra.Command, args []string) error {
			s := &terminal.Writer{Out: cmd.OutOrStdout()}
			if own := cmd.LocalNonPersistentFlags().Lookup("write-out"); own != nil {
				switch format := own.Value.String(); format {
				case output.Simple:
				case output.JSON:
					return json.NewEncoder(s.Out).Encode(f.Version)
				case output.Table:
					return terminal.PrintTextTable(cmd, []string{"holdfast", "api"}, [][]string{{f.Version.Holdfast, f.Version.API}})
				default:
					return cmdline.BadArguments("version is printed as simple, json or table, not as %q", format)
				}
			}
			own := fmt.Sprintf("holdfast version: %s\n", f.Version.Holdfast)
			api := fmt.Sprintf("API version: %s\n", f.Version.API)
			if cmd.Root().Name() == "etcdctl" {
				// Scripts expect a version of etcd in the first line.
				s.Printf("etcdctl version: %s\n%s%s", etcdversion.Version, api, own)
			} else {
				s.Printf("%s%s", own, api)
			}
			return s.Err
		}),
	}
}
