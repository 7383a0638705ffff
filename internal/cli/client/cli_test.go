package client

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/client/keyspace"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/lib/shell"
	"holdfast/internal/testkit/servertest"
)

// testVersion is the version that the version command prints in these tests.
var testVersion = connect.Version{Holdfast: "0.0.0", API: "3.7"}

// outcome is the result of one run of the client.
type outcome struct {
	stdout, stderr string
	code           int
}

func client(stdin string, args ...string) outcome {
	var stdout, stderr bytes.Buffer
	code := Main(testVersion, append([]string{"etcdctl"}, args...), strings.NewReader(stdin), &stdout, &stderr)
	return outcome{stdout.String(), stderr.String(), code}
}

// unreachableEndpoint is an endpoint without a listener, with a short time limit.
var unreachableEndpoint = []string{"--endpoints", "127.0.0.1:1", "--command-timeout", "50ms"}

// TestSettingsPrecedence checks C2.
func TestSettingsPrecedence(t *testing.T) {
	for _, c := range []struct {
		name     string
		flag     string
		holdfast string
		etcdctl  string
		want     string
	}{
		{"default", "", "", "", "simple"},
		{"etcdctl's variable", "", "", "json", "json"},
		{"our variable", "", "fields", "json", "fields"},
		{"flag", "table", "fields", "json", "table"},
		{"flag alone", "table", "", "", "table"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("HOLDFASTCTL_WRITE_OUT", c.holdfast)
			t.Setenv("ETCDCTL_WRITE_OUT", c.etcdctl)
			f := &connect.Program{Globals: &connect.Globals{}}
			cmd := keyspace.GetCommand(f)
			f.Globals.Register(cmd.PersistentFlags())
			if c.flag != "" {
				if err := cmd.ParseFlags([]string{"--write-out", c.flag}); err != nil {
					t.Fatal(err)
				}
			} else if err := cmd.ParseFlags(nil); err != nil {
				t.Fatal(err)
			}
			if err := connect.ApplyEnvironment(cmd); err != nil {
				t.Fatal(err)
			}
			if f.Globals.WriteOut != c.want {
				t.Errorf("--write-out is %q, want %q", f.Globals.WriteOut, c.want)
			}
		})
	}
}

// TestVariableThatDoesNotFit: a variable with an invalid value is refused, instead of silently
// using the default.
func TestVariableThatDoesNotFit(t *testing.T) {
	t.Setenv("ETCDCTL_COMMAND_TIMEOUT", "soon")
	got := client("", append(unreachableEndpoint[:2:2], "get", "a")...)
	if got.code != cmdline.ExitBadArguments || !strings.Contains(got.stderr, `ETCDCTL_COMMAND_TIMEOUT="soon" is not valid for the flag --command-timeout`) {
		t.Errorf("code %d, said %q", got.code, got.stderr)
	}
}

// TestUnknownVariable: a variable that belongs to no setting causes a warning, unless etcdctl knows
// it.
func TestUnknownVariable(t *testing.T) {
	t.Setenv("ETCDCTL_ENDPOINT", "127.0.0.1:2379")
	t.Setenv("ETCDCTL_API", "3")
	got := client("", append(unreachableEndpoint, "get", "a")...)
	if !strings.Contains(got.stderr, "ETCDCTL_ENDPOINT matches no setting") || strings.Contains(got.stderr, "ETCDCTL_API") {
		t.Errorf("said %q", got.stderr)
	}
}

// TestRefusedBeforeSending checks C3: without a server, these commands fail at once with their own
// exit codes, not with that for a missing answer.
func TestRefusedBeforeSending(t *testing.T) {
	for _, c := range []struct {
		line string
		code int
	}{
		{"put a b -w table", cmdline.ExitBadFeature},
		{"put a b -w xml", cmdline.ExitBadFeature},
		{"del a -w table", cmdline.ExitBadFeature},
		{"txn -w table", cmdline.ExitBadFeature},
		{"get a --count-only", cmdline.ExitBadArguments},
		{"get a --print-value-only -w fields", cmdline.ExitBadArguments},
		{"endpoint status -w protobuf", cmdline.ExitBadFeature},
		{"compaction 5 -w xml", cmdline.ExitBadFeature},
		{"get a --sort-by taste", cmdline.ExitBadFeature},
		{"put a b c", cmdline.ExitBadArguments},
		{"get a --zip", cmdline.ExitFailed},
		{"completion tcsh", cmdline.ExitFailed},
	} {
		got := client("", append(unreachableEndpoint, strings.Fields(c.line)...)...)
		if got.code != c.code || strings.Contains(got.stderr, "deadline") || got.stderr == "" {
			t.Errorf("%s: code %d, want %d; said %q", c.line, got.code, c.code, got.stderr)
		}
	}
}

// TestProtobuf checks C1 for the only binary format: the output is exactly the encoded reply.
func TestProtobuf(t *testing.T) {
	endpoint := servertest.Start(t).Endpoint()
	run := func(m proto.Message, stdin string, args ...string) {
		t.Helper()
		got := client(stdin, append([]string{"--endpoints", endpoint, "-w", "protobuf"}, args...)...)
		if got.code != 0 {
			t.Fatalf("%v: code %d, said %q", args, got.code, got.stderr)
		}
		if err := proto.Unmarshal([]byte(got.stdout), m); err != nil {
			t.Fatalf("%v: %v", args, err)
		}
	}
	var put pb.PutResponse
	run(&put, "", "put", "a", "1")
	if put.GetHeader().GetRevision() != 2 {
		t.Errorf("put answered %v", &put)
	}
	var get pb.RangeResponse
	run(&get, "", "get", "a")
	if len(get.Kvs) != 1 || string(get.Kvs[0].Value) != "1" || get.Count != 1 {
		t.Errorf("get answered %v", &get)
	}
	var txn pb.TxnResponse
	run(&txn, "\nget a\n\n\n", "txn")
	if !txn.Succeeded || len(txn.Responses) != 1 {
		t.Errorf("txn answered %v", &txn)
	}
	var del pb.DeleteRangeResponse
	run(&del, "", "del", "a", "--prev-kv")
	if del.Deleted != 1 || len(del.PrevKvs) != 1 {
		t.Errorf("del answered %v", &del)
	}
}

// TestUnderAnotherRoot: under a root command with its own flags, the commands have the client's
// flags. They print their errors even if the root prints none, and return their exit codes.
func TestUnderAnotherRoot(t *testing.T) {
	run := func(args ...string) outcome {
		root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
		root.PersistentFlags().String("data-dir", "", "a flag of the server")
		AddTo(root, connect.Version{Holdfast: "1.2.3", API: "3.7"})
		var stdout, stderr bytes.Buffer
		root.SetArgs(args)
		root.SetIn(strings.NewReader(""))
		root.SetOut(&stdout)
		root.SetErr(&stderr)
		code := cmdline.ExitCode(root.Execute())
		return outcome{stdout.String(), stderr.String(), code}
	}
	if got := run("version"); got.stdout != "holdfast version: 1.2.3\nAPI version: 3.7\n" {
		t.Errorf("version said %q", got.stdout)
	}
	if got := run("get", "a", "--endpoints", "127.0.0.1:1", "--command-timeout=50ms"); got.code != cmdline.ExitFailed || strings.Count(got.stderr, "deadline exceeded") != 1 {
		t.Errorf("code %d, said %q", got.code, got.stderr)
	}
	if got := run("get", "a", "--zip"); got.code != cmdline.ExitFailed || !strings.Contains(got.stderr, "unknown flag: --zip") {
		t.Errorf("code %d, said %q", got.code, got.stderr)
	}
	if got := run("version", "-w", "json"); got.stdout != "{\"holdfast\":\"1.2.3\",\"api\":\"3.7\"}\n" {
		t.Errorf("version as JSON said %q", got.stdout)
	}
	if got := run("version", "-w", "table"); !strings.Contains(got.stdout, "│ 1.2.3    │ 3.7 │") {
		t.Errorf("version as a table said %q", got.stdout)
	}
	if got := run("version", "-w", "fields"); got.code == 0 {
		t.Errorf("version as fields said %q", got.stdout)
	}
	if got := run("version", "--endpoints", "a"); got.code != cmdline.ExitFailed {
		t.Errorf("version knows --endpoints")
	}
	help := run("get", "--help").stdout
	if !strings.Contains(help, "--prefix") || strings.Contains(help, "--cacert") || !strings.Contains(help, "holdfast options") ||
		!strings.Contains(run("options").stdout, "--cacert") {
		t.Errorf("the help of get is:\n%s", help)
	}
}

// TestShortenedCommand: under the name etcdctl, commands may be abbreviated.
func TestShortenedCommand(t *testing.T) {
	if got := client("", "vers"); got.code != 0 || !strings.HasPrefix(got.stdout, "etcdctl version: 3.") {
		t.Errorf("vers: code %d, said %q", got.code, got.stdout+got.stderr)
	}
}

// TestCompletion: each shell gets a script that calls the program for completions.
func TestCompletion(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		got := client("", "completion", shell)
		if got.code != 0 || !strings.Contains(got.stdout, "__complete") {
			t.Errorf("completion %s: code %d, %d bytes", shell, got.code, len(got.stdout))
		}
	}
	if got := client("", "__complete", "get", "--sort-by", ""); !strings.Contains(got.stdout, "MODIFY") {
		t.Errorf("the values of --sort-by are not completed: %q", got.stdout)
	}
	if got := client("", "__complete", "get", "--endp"); !strings.Contains(got.stdout, "--endpoints") {
		t.Errorf("the client's flags are not completed: %q", got.stdout)
	}
}

// TestShowSettingsHidesSecrets: --debug prints the settings without secrets.
func TestShowSettingsHidesSecrets(t *testing.T) {
	f := &connect.Program{Globals: &connect.Globals{}}
	cmd := keyspace.GetCommand(f)
	f.Globals.Register(cmd.PersistentFlags())
	if err := cmd.ParseFlags([]string{"--user", "ada:secret1", "--password", "secret2", "--auth-jwt-token", "secret3"}); err != nil {
		t.Fatal(err)
	}
	var shown bytes.Buffer
	connect.ShowSettings(cmd, &shown)
	if strings.Contains(shown.String(), "secret") || !strings.Contains(shown.String(), "HOLDFASTCTL_USER=ada:(hidden)") {
		t.Errorf("the settings were shown as\n%s", shown.String())
	}
}

func TestSizeText(t *testing.T) {
	for bytes, want := range map[int64]string{
		-1: "0 B", 0: "0 B", 9: "9 B", 10: "10 B", 999: "999 B", 1000: "1.0 kB", 1049: "1.0 kB", 1050: "1.1 kB", 9940: "9.9 kB",
		9960: "10 kB", 20480: "20 kB", 999449: "999 kB", 12500: "13 kB", 13460: "13 kB", 2147483648: "2.1 GB",
		1 << 62: "4.6 EB",
	} {
		if got := shell.Size(bytes); got != want {
			t.Errorf("%d bytes are written %q, want %q", bytes, got, want)
		}
	}
}

// TestBinary runs the real binary. The client commands also work under the name holdfast, whose
// root command has other flags.
func TestBinary(t *testing.T) {
	server := servertest.Start(t)
	at := "--endpoints=" + server.Endpoint()
	if got := servertest.Run(t, "hello\n", "put", "greeting", at); got.Code != 0 || got.Stdout != "OK\n" {
		t.Errorf("put: %+v", got)
	}
	if got := servertest.Run(t, "", "get", "greeting", at); got.Code != 0 || got.Stdout != "greeting\nhello\n\n" {
		t.Errorf("get: %+v", got)
	}
	if got := servertest.Run(t, "", "get", "greeting", at, "--rev=99"); got.Code != cmdline.ExitFailed || !strings.Contains(got.Stderr, "Error: etcdserver: mvcc: required revision is a future revision") {
		t.Errorf("get of a future revision: %+v", got)
	}
	if got := servertest.Run(t, "", "get", at, "-w", "yaml", "a"); got.Code != cmdline.ExitBadFeature {
		t.Errorf("get in an unknown format: %+v", got)
	}
	if got := servertest.Run(t, "", "endpoint", "health", at); got.Code != 0 || !strings.Contains(got.Stdout, "is healthy") {
		t.Errorf("endpoint health: %+v", got)
	}
}
