package connect

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
)

// Settings adds the client's flags to a command of another package that creates its own clients.
type Settings struct{ Program *Program }

// NewSettings adds the client's flags to cmd. --hex, --text and --wide have no effect there, and are hidden.
func NewSettings(cmd *cobra.Command) *Settings {
	s := &Settings{&Program{Globals: &Globals{}}}
	s.Program.Globals.AddTo(cmd, cmd.Flags())
	for _, name := range []string{"hex", "text", "wide"} {
		cmd.Flags().Lookup(name).Hidden = true
	}
	cmd.SetUsageFunc(cmdline.Usage)
	cmd.SetFlagErrorFunc(cmdline.BadFlag)
	return s
}

// Read returns the client's configuration, the time limit of one request, and the value of --write-out. It takes
// settings that are not on the command line from the environment, and asks for a password if necessary.
func (s *Settings) Read(cmd *cobra.Command) (spec clientv3.ConfigSpec, timeout time.Duration, writeOut string, err error) {
	c, err := s.Program.Connector(cmd)
	if err != nil {
		return clientv3.ConfigSpec{}, 0, "", err
	}
	return c.Spec, c.Timeout, s.Program.Globals.WriteOut, nil
}

// ConnectionFlags returns the flags of cmd that describe how to reach its cluster, for commands that are
// printed (ToCluster). Call Read first.
func (s *Settings) ConnectionFlags(cmd *cobra.Command) []string {
	return s.Program.Globals.ConnectionFlags(cmd)
}

// SecretFileFlag adds --secret-file to a command that needs no cluster. The function that it returns yields the path,
// from the flag, from the environment of the client's commands, or from the settings of this machine's member.
func SecretFileFlag(cmd *cobra.Command) func() (string, error) {
	path := cmd.Flags().String("secret-file", "", "`file` of the cluster's secret")
	return func() (string, error) {
		if !cmd.Flags().Changed("secret-file") {
			*path = cmp.Or(EnvSetting("secret-file"), serviceSecret())
		}
		if *path == "" {
			return "", cmdline.BadArguments("%s needs --secret-file", cmd.CommandPath())
		}
		return cmdline.NormalizePath(cmd, *path)
	}
}
