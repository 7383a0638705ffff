package client

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"
	etcdversion "go.etcd.io/etcd/api/v3/version"
)

// Version is the output of the version command.
type Version struct {
	// Holdfast is the version of this build, such as "0.3.0".
	Holdfast string `json:"holdfast"`
	// API is the version of the etcd API, such as "3.7".
	API string `json:"api"`
}

func (f *program) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "Print the version of this program and of its API",
		Annotations: map[string]string{localAnnotation: "true"},
		RunE: action(func(cmd *cobra.Command, args []string) error {
			s := &errWriter{w: cmd.OutOrStdout()}
			if own := cmd.LocalNonPersistentFlags().Lookup("write-out"); own != nil {
				switch format := own.Value.String(); format {
				case formatSimple:
				case formatJSON:
					return json.NewEncoder(s.w).Encode(f.version)
				case formatTable:
					return TextTable(cmd, []string{"holdfast", "api"}, [][]string{{f.version.Holdfast, f.version.API}})
				default:
					return badArguments("version is printed as simple, json or table, not as %q", format)
				}
			}
			own := fmt.Sprintf("holdfast version: %s\n", f.version.Holdfast)
			api := fmt.Sprintf("API version: %s\n", f.version.API)
			if cmd.Root().Name() == "etcdctl" {
				// Scripts expect a version of etcd in the first line.
				s.printf("etcdctl version: %s\n%s%s", etcdversion.Version, api, own)
			} else {
				s.printf("%s%s", own, api)
			}
			return s.err
		}),
	}
}

// allowFormats adds the flag to print the version as JSON or as a table. The program etcdctl does not have it,
// because there the general flag has no effect on this command, as in the original.
func allowFormats(version *cobra.Command) {
	version.Flags().StringP("write-out", "w", "simple", "output `format`: simple, json, table")
	completeWith(version, "write-out", formatSimple, formatJSON, formatTable)
}
