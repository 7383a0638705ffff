package cmdline

import (
	"slices"

	"github.com/spf13/cobra"
)

// commandGroups are the jobs by which help lists the commands. Within a group, the most used commands come first.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Run a member:", []string{"serve", "dev"}},
	{"Read and write keys:", []string{"get", "put", "del", "edit", "txn", "watch", "lease", "lock", "unlock", "elect", "register", "ls", "find", "du", "history", "undelete", "export", "load", "context"}},
	{"Check a cluster:", []string{"status", "events", "doctor", "console", "top", "endpoint", "alarm",
		"check", "inspect", "hashkv"}},
	{"Maintain a cluster:", []string{"member", "move-leader", "upgrade", "downgrade", "compaction", "defrag"}},
	{"Back up and restore:", []string{"backup", "archive", "restore", "recover", "snapshot"}},
	{"Secure a cluster:", []string{"secret", "certificate", "key", "auth", "user", "role", "tenant", "can", "audit"}},
	{"Move from etcd:", []string{"follow", "verify", "import", "make-mirror", "migrate"}},
	{"Run a proxy:", []string{"gateway", "grpc-proxy"}},
	{"Help and version:", []string{"help", "options", "man", "completion", "version"}},
}

// groupOf returns the title of the group of a command, and the command's position in it. The title is empty for a
// subcommand.
func groupOf(cmd *cobra.Command) (title string, position int) {
	if cmd.Parent() != cmd.Root() {
		return "", 0
	}
	for _, g := range commandGroups {
		if i := slices.Index(g.commands, cmd.Name()); i >= 0 {
			return g.title, i
		}
	}
	return "", 0
}
