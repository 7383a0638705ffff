package client

import (
	"strings"

	"github.com/spf13/cobra"
)

// connectionFlagNames are the client's flags that describe how to reach a cluster. They do not include secrets. A
// command that is printed for the user takes those from the environment or asks for them.
var connectionFlagNames = []string{"endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery", "insecure-transport", "insecure-skip-tls-verify", "cacert", "cert", "key", "secret-file"}

// connectionFlags returns the given flags of cmd that describe how to reach its cluster.
func (g *globals) connectionFlags(cmd *cobra.Command) (flags []string) {
	for _, name := range connectionFlagNames {
		f := cmd.Flags().Lookup(name)
		switch {
		case f == nil || !f.Changed:
		case name == "endpoints":
			flags = append(flags, "--endpoints="+strings.Join(g.endpoints, ","))
		default:
			flags = append(flags, "--"+name+"="+f.Value.String())
		}
	}
	if name, _, _ := strings.Cut(g.user, ":"); name != "" && g.token == "" {
		flags = append(flags, "--user="+name)
	}
	return flags
}
