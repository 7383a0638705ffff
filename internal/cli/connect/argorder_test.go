package connect

import (
	"strings"
	"testing"
)

// TestCommandFirst: the client's flags may precede the command. Settings of a server are not moved.
func TestCommandFirst(t *testing.T) {
	for args, want := range map[string]string{
		"--endpoints=a:1 get k":                   "get --endpoints=a:1 k",
		"--endpoints a:1 --debug -w json get k":   "get --endpoints a:1 --debug -w json k",
		"-wjson member list":                      "member -wjson list",
		"--user root:x user add --no-password me": "user --user root:x add --no-password me",
		"get --endpoints=a:1 k":                   "",
		"--data-dir=x":                            "",
		"--data-dir x get k":                      "",
		"--discovery-srv example.com":             "",
		"--endpoints":                             "",
		"--endpoints a:1":                         "",
		"- get":                                   "",
		"-- get":                                  "",
		"":                                        "",
	} {
		got, ok := CommandFirst(strings.Fields(args))
		if strings.Join(got, " ") != want || ok != (want != "") {
			t.Errorf("%q becomes %q, %v, want %q", args, got, ok, want)
		}
	}
}
