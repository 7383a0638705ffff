package admin

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/logins"
	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/shell"
)

// printStartCommand prints the command that starts a restored member. It names peer URLs that are not the default.
func printStartCommand(cmd *cobra.Command, o restore.Options, r restore.Result) error {
	words := []string{"holdfast", "serve", "--data-dir", o.DataDir, "--name", o.Name, "--initial-cluster-token", o.Token, "--initial-cluster", config.FormatMembers(o.Members)}
	for _, m := range o.Members {
		if peers := config.FormatURLs(m.PeerURLs); m.Name == o.Name && peers != defaultPeerURLs {
			words = append(words, "--listen-peer-urls", config.FormatURLs(shell.ListenAt(m.PeerURLs)), "--initial-advertise-peer-urls", peers)
		}
	}
	words = append(words, keyWords(cmd)...)
	text := "Start it with: " + shell.Command(words...)
	if len(o.Members) == 1 {
		text += "\nIf the cluster uses --peers, that command is only for a drill. To recover the cluster, restore no other member, and start this one with its usual settings."
	}
	if users := logins.UsersOf(r.Access); users.AuthEnabled && !users.HasPassword("root") {
		text += "\nThe user root has no password, and needs a certificate, which that command does not accept. " +
			withNewSecret(o, words)
	}
	_, err := fmt.Fprintln(cmd.ErrOrStderr(), text)
	return err
}

// withNewSecret says how to start a restored member so that it admits root. serve is its command without TLS.
func withNewSecret(o restore.Options, serve []string) string {
	path := filepath.Clean(o.DataDir) + ".secret"
	flag := "--secret-file=" + path
	if !slices.Contains(serve, "--listen-peer-urls") { // a secret would change the default
		serve = append(serve, "--listen-peer-urls", defaultPeerURLs, "--initial-advertise-peer-urls", defaultPeerURLs)
	}
	text := remedy.StartWithNewSecret.Text(remedy.Shape{}, "{new}", shell.Command("holdfast", "secret", "new", path),
		"{serve}", shell.Command(append(serve, flag)...), "{flag}", shell.Quote(flag))
	if len(o.Members) > 1 {
		text += " The other members need a copy of that file."
	}
	return text
}

// warnOfOwner warns if root has made files in dir, and dir or a directory above it belongs to another user. The member
// probably runs as that user, who cannot read the files.
func warnOfOwner(cmd *cobra.Command, dir string) {
	path, err := filepath.Abs(dir)
	if err != nil || dir == "" || os.Geteuid() != 0 {
		return
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		owner, err := directory.Owner(path)
		if err != nil {
			return
		}
		if owner != 0 {
			name := directory.UserName(owner)
			fmt.Fprintf(cmd.ErrOrStderr(), "Warning: the new files belong to root, but %s belongs to %s. If the member runs as that user, first run: %s\n",
				path, name, shell.Command("chown", "-R", name, dir))
			return
		}
	}
}
