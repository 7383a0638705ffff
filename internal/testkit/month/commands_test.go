package month

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	_ "unsafe" // for go:linkname

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"holdfast/internal/cli/admin"
	"holdfast/internal/cli/client"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// For so many days the archive (by default) and the backups (as in install.md) are kept.
const (
	archiveDays = 30
	backupDays  = 7
)

// everyDial has the options that gRPC adds to each client of the process.
//
//go:linkname everyDial google.golang.org/grpc.globalDialOptions
var everyDial []grpc.DialOption

// completions keeps flags of every command that the process has built, which would look like a member's leak.
//
//go:linkname completions github.com/spf13/cobra.flagCompletionFunctions
var completions map[*pflag.Flag]cobra.CompletionFunc

// connectCommands makes commands use the network of the test. No other test of the package uses gRPC.
func connectCommands(t *testing.T) {
	everyDial = []grpc.DialOption{membertest.DialOption(t)}
	t.Cleanup(func() { everyDial = nil })
}

// startSignalHandling must be called in real time. Otherwise the first command that waits for Ctrl-C would start the
// goroutine of os/signal in virtual time, which would then stand still.
func startSignalHandling() {
	_, stop := cmdline.UntilSignal(context.Background())
	stop()
}

// run runs a command in this process, and returns its standard output.
func (c *cluster) run(args ...string) string {
	c.t.Helper()
	defer clear(completions)
	// Under the name holdfast, a command that has to wait would examine its endpoints with real sockets.
	root := &cobra.Command{Use: "month", SilenceUsage: true}
	client.AddTo(root, connect.Version{}, admin.OpenArchive)
	admin.AddTo(root)
	var out, failures strings.Builder
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&failures)
	if err := root.Execute(); err != nil {
		c.must(fmt.Errorf("%v: %w\n%s", args, err, &failures))
	}
	return out.String()
}

// ask runs a command as root at the first member.
func (c *cluster) ask(args ...string) string {
	c.t.Helper()
	return c.run(append(args, "--endpoints="+c.endpoints[0], "--secret-file="+c.path("secret"))...)
}

func (c *cluster) backUp() {
	c.ask("backup", c.path("backups"), "--full-every=24h", fmt.Sprint("--keep=", backupDays), c.keyFlag())
}

// restore replaces the data directory "restored".
func (c *cluster) restore(source string, flags ...string) {
	c.must(os.RemoveAll(c.path("restored")))
	c.run(append([]string{"restore", c.path(source), "--data-dir=" + c.path("restored"), c.keyFlag()}, flags...)...)
}

// status returns what "holdfast status" shows. The command itself opens real sockets.
func (c *cluster) status() *doctor.Summary {
	overview, err := holdfastpb.NewOverviewClient(c.root.ActiveConnection()).
		Get(c.soon(), &holdfastpb.OverviewRequest{})
	c.must(err)
	return doctor.Summarize(overview, nil)
}
