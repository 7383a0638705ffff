package connect

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// connectionFlagNames are the client's flags that describe how to reach a cluster. They do not include secrets. A
// command that is printed for the user takes those from the environment or asks for them.
var connectionFlagNames = append([]string{"endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery",
	"insecure-transport", "insecure-skip-tls-verify"}, fileFlagNames...)

// fileFlagNames are those of them that name a file.
var fileFlagNames = []string{"cacert", "cert", "key", "secret-file", "credentials"}

// ConnectionFlags returns the given flags of cmd that describe how to reach its cluster.
func (g *Globals) ConnectionFlags(cmd *cobra.Command) (flags []string) {
	if g.Context != "" { // also the current one, which may be another when the printed command runs
		flags = append(flags, "--context="+g.Context)
	}
	for _, name := range connectionFlagNames {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed {
			flags = append(flags, "--"+name+"="+flagText(f))
		}
	}
	name, _, hasPassword := strings.Cut(g.User, ":")
	// The flag would replace a variable that has the password too. Beside --context or --credentials, that variable is
	// not read in any case.
	inVariable := hasPassword && g.User == EnvSetting("user") && g.Context == "" && g.credentials == ""
	if name != "" && !inVariable && g.token == "" && (g.Context == "" || cmd.Flags().Changed("user")) {
		flags = append(flags, "--user="+name)
	}
	return flags
}

// flagText returns the value of a flag as it is typed.
func flagText(f *pflag.Flag) string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return strings.Join(list.GetSlice(), ",")
	}
	return f.Value.String()
}
