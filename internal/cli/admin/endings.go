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
	listed := ""
	if len(o.Members) == 1 {
		listed = "If the cluster uses --peers, restore no other member, and start this one with its usual flags instead of the command below.\n"
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "%sStart it with: %s\n", listed, shell.Command(append(words, keyWords(cmd)...)...))
	return err
}
