package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/shell"
)

// treeFlags are the flags with which Consul, etcd v2 and the shell apply a command to all keys below one.
var treeFlags = []string{"recursive", "recurse", "recursive=true", "r", "R", "rf", "Rf", "fr"}

// printHints follows up the error of a command line. It reports an unknown command, which cobra leaves to its caller,
// and prints the line that does the job of another tool's.
func printHints(w io.Writer, root *cobra.Command, args []string, err error) {
	connection, rest := connect.SplitClientFlags(args)
	var words, flags []string
	for _, arg := range rest {
		if !strings.HasPrefix(arg, "-") {
			words = append(words, arg)
		} else if arg != "-f" { // rm's flag for not asking
			flags = append(flags, strings.TrimLeft(arg, "-"))
		}
	}
	if len(words) == 0 {
		return
	}
	meant, operands := cmdline.Suggestions(root, words[0], words[1:]...), words[1:]
	if strings.EqualFold(words[0], "kv") && len(operands) > 0 {
		operands = operands[1:]
	}
	command := strings.Join(meant, " or ")
	if len(meant) == 0 {
		command = strings.ToLower(words[0])
	}
	// Other tools mean two keys where get and del mean a range, and many keys where we take a star literally.
	isRange := (command == "get" || command == "del") && len(operands) > 1
	differs := isRange || len(operands) > 0 && strings.Contains(operands[0], "*")
	var line []string
	if !differs {
		line = sameJob(command, operands, flags)
	}
	if strings.HasPrefix(err.Error(), "unknown command") {
		message, _, _ := strings.Cut(err.Error(), "\n") // the following lines are cobra's suggestions
		if line == nil && len(meant) > 0 && !differs {
			message += ", did you mean " + command + "?"
		}
		fmt.Fprintf(w, "holdfast: %s (\"holdfast --help\" lists the commands)\n", message)
	}
	if line == nil {
		return
	}
	// The user's flags stay, because without them the line could reach another cluster.
	program := slices.Concat([]string{"holdfast"}, connection)
	fmt.Fprintf(w, "Did you mean:\n  %s\n", shell.Command(slices.Concat(program, line)...))
	if slices.Equal(line, showLease(line[1])) {
		fmt.Fprintf(w, "That shows the key's lease. For the time that it has left:\n  %s lease timetolive LEASE\n",
			shell.Command(program...))
	}
}

// showLease returns the arguments that show a key with its lease.
func showLease(key string) []string { return []string{"get", key, "-w", "table"} }

// sameJob returns our arguments for a command that needs more than another name, or nil. flags have no dashes.
func sameJob(command string, operands, flags []string) []string {
	if len(flags) == 1 && len(operands) == 1 {
		return treeJob(command, operands[0], flags[0])
	}
	switch {
	case command == "ls" && len(operands) == 0 && len(flags) == 1 && slices.Contains(treeFlags, flags[0]):
		return []string{"get", "--prefix", "", "--keys-only"}
	case len(flags) > 0:
	case command == "ttl" && len(operands) == 1:
		return showLease(operands[0])
	case command == "expire" && len(operands) == 2:
		return []string{"put", operands[0], "--ignore-value", "--ttl=" + operands[1]}
	case command == "lease" && len(operands) == 2 && operands[0] == "timetolive":
		if _, err := strconv.ParseInt(operands[1], 16, 64); err != nil { // it is a key, and no id of a lease
			return showLease(operands[1])
		}
	}
	return nil
}

// treeJob is sameJob for a command with a flag that means all keys below a key.
func treeJob(command, key, flag string) []string {
	if key == "" { // as from an unset variable; it must not become the prefix of all keys
		return nil
	}
	prefix := strings.TrimSuffix(key, "/") + "/" // so /app does not include /apple
	tree := slices.Contains(treeFlags, flag)
	switch {
	case command == "ls" && tree, command == "get" && flag == "keys":
		return []string{"get", "--prefix", prefix, "--keys-only"}
	case tree && (command == "get" || command == "del" || command == "watch"):
		return []string{command, "--prefix", prefix}
	}
	return nil
}
