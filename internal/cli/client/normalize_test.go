package client

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/cli/client/keyspace"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
)

// A line end from a Windows file is removed from a value or path, unless a file with that name
// exists.
func TestLineEndsAreMended(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("old\r", 0o700); err != nil {
		t.Fatal(err)
	}
	var dir, other, prefix, said string
	var urls []string
	var paths []string
	do := func(args ...string) error {
		var stderr bytes.Buffer
		cmd := &cobra.Command{RunE: cmdline.PathAction(func(_ *cobra.Command, args []string) error { paths = args; return nil })}
		cmd.Flags().StringVar(&dir, "data-dir", "", "")
		cmd.Flags().StringVar(&other, "dir", "", "")
		cmd.Flags().StringVar(&prefix, "prefix", "", "")
		cmd.Flags().StringSliceVar(&urls, "endpoints", nil, "")
		cmd.SetArgs(args)
		cmd.SetErr(&stderr)
		err := cmd.Execute()
		said = stderr.String()
		return err
	}
	if err := do("--data-dir=new\r", "--dir=old\r", "--prefix=key\r", "--endpoints=a\r,b\r", "x\r", "old\r"); err != nil {
		t.Fatal(err)
	}
	if dir != "new" || other != "old\r" || prefix != "key\r" || strings.Join(urls, "|") != "a|b" || strings.Join(paths, "|") != "x|old\r" {
		t.Errorf("%q, %q, %q, %q, %q", dir, other, prefix, urls, paths)
	}
	if strings.Count(said, "Warning: ") != 5 || !strings.Contains(said, `rename it to "old"`) {
		t.Error(said)
	}
	for _, args := range [][]string{{"--data-dir=a\tb"}, {"a\x1b"}, {"--endpoints=a\tb"}} {
		if err := do(args...); cmdline.ExitCode(err) != cmdline.ExitBadArguments {
			t.Errorf("%q: %v", args, err)
		}
	}
}

// An error about a control character would print the password.
func TestCredentialsStayAsTyped(t *testing.T) {
	root := &cobra.Command{}
	AddTo(root, connect.Version{}, nil)
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			secret := strings.HasSuffix(f.Name, "password") || strings.Contains(f.Usage, "[:password]")
			if secret && f.Value.Type() == "string" && !slices.Contains(cmdline.VerbatimFlags, f.Name) {
				t.Errorf("%s --%s is normalized", c.CommandPath(), f.Name)
			}
		})
		for _, below := range c.Commands() {
			visit(below)
		}
	}
	visit(root)
}

// It is also removed from environment variables. Passwords stay unchanged, because the user may
// have been created with the line end.
func TestVariablesFromWindows(t *testing.T) {
	t.Setenv("ETCDCTL_WRITE_OUT", "json\r")
	t.Setenv("ETCDCTL_COMMAND_TIMEOUT", "3s\r")
	t.Setenv("ETCDCTL_CACERT", "\r")
	t.Setenv("ETCDCTL_PASSWORD", "secret\r")
	f := &connect.Program{Globals: &connect.Globals{}}
	cmd := keyspace.GetCommand(f)
	f.Globals.Register(cmd.PersistentFlags())
	var stderr bytes.Buffer
	cmd.SetErr(&stderr)
	if err := cmd.ParseFlags(nil); err != nil {
		t.Fatal(err)
	}
	if err := connect.ApplyEnvironment(cmd); err != nil {
		t.Fatal(err)
	}
	if g := f.Globals; g.WriteOut != "json" || g.CommandTimeout.Seconds() != 3 || g.CACert != "" || g.Password != "secret\r" {
		t.Errorf("%+v", g)
	}
	if strings.Count(stderr.String(), "Warning: ") != 4 || strings.Contains(stderr.String(), "secret") {
		t.Error(stderr.String())
	}
}

// Without a byte-order mark, UTF-16 cannot be recognized for certain, so a script is refused with an explanation.
func TestScriptInUTF16WithoutMark(t *testing.T) {
	wide := strings.Join(strings.Split("value(\"k\") = \"1\"\r\n\r\nput k v\r\n\r\n\r\n", ""), "\x00") + "\x00"
	if o := client(wide, append(unreachableEndpoint, "txn")...); o.code != cmdline.ExitBadInput || !strings.Contains(o.stderr, "Save it as UTF-8") {
		t.Errorf("%+v", o)
	}
}
