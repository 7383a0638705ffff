package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/lib/suggest"
)

// Synonyms has the words of Consul, Redis, kubectl, etcd v2 and the shell for our commands. A word belongs here only if
// our command does its job with the same arguments. A row applies below every command that has such a subcommand. The
// first row that applies counts.
var Synonyms = []struct{ Command, Words string }{
	{"put", "set write create add insert update mk"},
	{"get", "read cat show describe fetch exists"},
	{"del", "delete remove rm unlink unset erase"},
	{"ls", "list keys dir tree"},
	{"find", "search grep locate"},
	{"du", "df dbsize size"},
	{"watch", "subscribe tail"},
	{"txn", "multi transaction"},
	{"load", "apply"},
	{"export", "dump"},
	{"backup", "save"},
	{"serve", "server agent start run"},
	{"status", "info health ping cluster-info cluster-health"},
	{"events", "log logs"},
	{"context", "config"},
	{"undelete", "undo"},
	{"lease", "session"},
	{"member list", "members nodes"},
	{"member remove", "force-leave"},

	{"list", "ls"},
	{"new", "create generate"}, // before add, which for a secret begins a rotation
	{"add", "create new"},
	{"grant", "create new add"},
	{"delete", "del remove rm"},
	{"remove", "del delete rm"},
	{"revoke", "del delete remove rm destroy"},
	{"keep-alive", "renew refresh"},
	{"timetolive", "ttl info get"},
	{"passwd", "password"},
	{"use", "use-context switch"},
}

// noCommands are words for which there is no command, although an unrelated command is spelled like them.
var noCommands = []string{"stop", "restart", "mget", "scan", "leave", "expire", "cas", "hget", "exit",
	"move", "select", "upload", "reload", "patch"}

// DidYouMean names the subcommands of c that word may stand for, as the end of a sentence.
func DidYouMean(c *cobra.Command, word string) string {
	meant := Suggestions(c, word)
	if len(meant) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(meant, " or ") + "?"
}

// Suggestions returns the subcommands of c that an unknown word may stand for. following are the arguments after that
// word. There are several suggestions only if they fit equally well.
func Suggestions(c *cobra.Command, word string, following ...string) []string {
	word = strings.ToLower(word)
	if word == "kv" && len(following) > 0 { // Consul's commands for keys begin with this word
		if word = strings.ToLower(following[0]); word == "import" {
			word = "load" // our import reads the files of etcd
		}
	}
	var names []string
	for _, below := range c.Commands() {
		if below.IsAvailableCommand() {
			names = append(names, below.Name())
		}
	}
	if slices.Contains(names, word) {
		return []string{word}
	}
	if slices.Contains(noCommands, word) {
		return nil
	}
	for _, row := range Synonyms {
		name, _, _ := strings.Cut(row.Command, " ")
		if slices.Contains(names, name) && slices.Contains(strings.Fields(row.Words), word) {
			return []string{row.Command}
		}
	}
	return spelledLike(word, names)
}

// spelledLike returns the names from which word differs by the fewest typos.
func spelledLike(word string, names []string) (nearest []string) {
	fewest := min(len(word)/3, 2) // two typos turn a short word into any other
	for _, name := range names {
		switch n := typos(word, name); {
		case n < fewest:
			fewest, nearest = n, []string{name}
		case n == fewest:
			nearest = append(nearest, name)
		}
	}
	return nearest
}

// typos counts the mistakes that turn name into word. An abbreviation has none.
func typos(word, name string) int {
	if word != "" && strings.HasPrefix(name, word) {
		return 0
	}
	return suggest.Typos(word, name)
}
