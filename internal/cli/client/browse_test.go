package client

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/client/browse"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/servertest"
)

// ask runs a command of holdfast until it ends.
func ask(endpoint string, args ...string) outcome {
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true}
	AddTo(root, testVersion)
	var stdout, stderr bytes.Buffer
	root.SetOut(&stdout)
	root.SetErr(&stderr)
	root.SetArgs(append(args, "--endpoints", endpoint))
	code := cmdline.ExitCode(root.Execute())
	return outcome{stdout.String(), stderr.String(), code}
}

func TestBrowse(t *testing.T) {
	s := servertest.Start(t)
	for _, key := range []string{"/a/1", "/a/2", "/b", "/c/d/e"} {
		if got := ask(s.Endpoint(), "put", key, "value"); got.code != 0 {
			t.Fatal(got.stderr)
		}
	}
	for _, c := range []struct {
		args   []string
		stdout string
		stderr string
		code   int
	}{
		{args: []string{"ls"}, stdout: "" +
			"         2           18  /a/\n" +
			"         1            7  /b\n" +
			"         1           11  /c/\n"},
		{args: []string{"ls", "/c", "--depth=3"}, stdout: "" +
			"         1           11  /c/\n" +
			"         1           11  /c/d/\n" +
			"         1           11  /c/d/e\n"},
		{args: []string{"ls", "/", "--names-only", "--depth=2"}, stdout: "/a/\n/a/1\n/a/2\n/b\n/c/\n/c/d/\n"},
		{args: []string{"ls", "--names-only", "--delimiter=", "--rev=3"}, stdout: "/a/1\n/a/2\n"},
		{args: []string{"ls", "-w=json", "--text", "/"}, stdout: "" +
			`{"key":"/a/","below":true,"keys":2,"bytes":18,"changed":3}` + "\n" +
			`{"key":"/b","keys":1,"bytes":7,"changed":4}` + "\n" +
			`{"key":"/c/","below":true,"keys":1,"bytes":11,"changed":5}` + "\n"},
		{args: []string{"ls", "/c/", "-w=table"}, stdout: "" +
			"┌───────┬──────┬──────┬─────────┐\n" +
			"│  KEY  │ KEYS │ SIZE │ CHANGED │\n" +
			"├───────┼──────┼──────┼─────────┤\n" +
			"│ /c/d/ │ 1    │ 11 B │ 5       │\n" +
			"└───────┴──────┴──────┴─────────┘\n"},
		{args: []string{"ls", "x"}},
		{args: []string{"du", "--limit=2"}, stdout: "" +
			"         4           36  /\n" +
			"         2           18  /a/\n" +
			"\n" +
			"         1           11  /c/d/e\n" +
			"         1            9  /a/1\n"},
		{args: []string{"du", "/c/", "-w=json", "--text"}, stdout: "" +
			`{"prefixes":[],"largest_keys":[{"key":"/c/d/e","keys":1,"bytes":11,"changed":5}]}` + "\n"},
		{args: []string{"find", "D"}, stdout: "/c/d/e\n"},
		{args: []string{"find", "D", "--exact-case"}},
		{args: []string{"find", "/", "/a/", "--long"}, stdout: "" +
			"         1            9  /a/1\n" +
			"         1            9  /a/2\n"},
		{args: []string{"find", "/", "-w=json", "--text", "--limit=1"}, stdout: `{"key":"/a/1","keys":1,"bytes":9,"changed":2}` + "\n"},
		{args: []string{"find"}, stderr: "Error: find needs a text and an optional prefix, as in: find limits /shop/\n", code: 128},
		{args: []string{"can", "alice", "read", "/a"}, stdout: "yes: authentication is disabled, so everybody may\n"},
		{args: []string{"can", "alice", "eat", "/a"}, stderr: "Error: can needs a user, read or write, and a key, as in: can alice read /shop/price\n", code: 128},
		{args: []string{"ls", "--rev=99"}, stderr: "Error: etcdserver: mvcc: required revision is a future revision\n", code: 1},
		{args: []string{"ls", "--depth=0"}, stderr: "Error: --depth must be 1 or more\n", code: 128},
		{args: []string{"ls", "-w=protobuf"}, stderr: "Error: protobuf not supported as output format\n", code: 4},
	} {
		if got := ask(s.Endpoint(), c.args...); got != (outcome{c.stdout, c.stderr, c.code}) {
			t.Errorf("%v:\n%s%s%d", c.args, got.stdout, got.stderr, got.code)
		}
	}
}

// find goes on where a page of the search ends, and stops at its limit.
func TestFindManyKeys(t *testing.T) {
	s := servertest.Start(t)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Endpoint()}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for page := range 2*browse.SearchPageSize/100 + 1 {
		var ops []clientv3.Op
		for i := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("key/%04d", 100*page+i), ""))
		}
		if _, err := client.Txn(servertest.Within(t)).Then(ops...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	for limit, want := range map[int]int{0: 2*browse.SearchPageSize + 100, browse.SearchPageSize + 7: browse.SearchPageSize + 7} {
		got := ask(s.Endpoint(), "find", "EY", fmt.Sprint("--limit=", limit))
		lines := strings.Fields(got.stdout)
		if len(lines) != want || lines[want-1] != fmt.Sprintf("key/%04d", want-1) {
			t.Errorf("--limit=%d: %d keys, want %d; %s", limit, len(lines), want, got.stderr)
		}
	}
}
