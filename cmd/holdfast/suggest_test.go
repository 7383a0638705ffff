package main

import (
	"os/exec"
	"strings"
	"testing"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/servertest"
)

// The words of other tools, and typos, lead to one command.
func TestSuggestions(t *testing.T) {
	root := rootCommand()
	for line, want := range map[string]string{
		"delete": "del", "rm": "del", "set": "put", "SET": "put", "GET": "get", "cat": "get", "keys": "ls",
		"list": "ls", "grep": "find", "apply": "load", "agent": "serve", "members": "member list",
		"kv put": "put", "kv delete": "del", "kv import": "load", "kv": "",
		"user rm": "delete", "member delete": "remove", "lease rm": "revoke", "lease create": "grant",
		"role create": "add", "role ls": "list", "role grant": "grant-permission",
		"gte": "get", "stauts": "status", "compac": "compaction", "undelte": "undelete",
		"ex": "export", "re": "recover or register or restore", "cd": "", "zebra": "", "stop": "", "restart": "",
		"unlok": "unlock",
	} {
		parent, words, _ := root.Find(strings.Fields(line))
		if got := strings.Join(cmdline.Suggestions(parent, words[0], words[1:]...), " or "); got != want {
			t.Errorf("%q leads to %q, want %q", line, got, want)
		}
	}
}

// The client's flags may stand anywhere among the words.
func TestSuggestionAmongFlags(t *testing.T) {
	if testing.Short() {
		t.Skip("it only runs the binary")
	}
	for _, line := range []string{"-w json kv delete a", "kv --debug delete a", "--command-timeout=1s delete a"} {
		out, err := exec.CommandContext(t.Context(), servertest.Binary(t), strings.Fields(line)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "did you mean del?") {
			t.Errorf("%q ends with %v: %s", line, err, out)
		}
	}
}
