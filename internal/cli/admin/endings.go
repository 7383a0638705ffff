package admin

import (
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/lib/shell"
)

// printStartCommand prints the command that starts a restored member. It names peer URLs that are not the default.
func printStartCommand(cmd *cobra.Command, o restore.Options) error {
	words := []string{"holdfast", "serve", "--data-dir", o.DataDir, "--name", o.Name, "--initial-cluster-token", o.Token, "--initial-cluster", config.FormatMembers(o.Members)}
	for _, m := range o.Members {
		if peers := config.FormatURLs(m.PeerURLs); m.Name == o.Name && peers != defaultPeerURLs {
			words = append(words, "--listen-peer-urls", config.FormatURLs(shell.ListenAt(m.PeerURLs)), "--initial-advertise-peer-urls", peers)
		}
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "Start it with: %s\n", shell.Command(append(words, keyWords(cmd)...)...))
	return err
}
