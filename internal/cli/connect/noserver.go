package connect

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/feature/diagnose/remedy"
)

// usesDefaultEndpoint reports whether no flag, variable, context or credentials file names a cluster.
func (g *Globals) usesDefaultEndpoint(cmd *cobra.Command) bool {
	inFile := g.contextHasEndpoints || g.credentials != ""
	return !inFile && !HasEndpoints(cmd) && g.DiscoverySRV == ""
}

// Installed says whether this machine has a member. It is never No, because only the packaged service leaves a trace.
func Installed() remedy.Fact {
	for _, file := range serviceSettings {
		if _, err := os.Stat(file); err == nil {
			return remedy.Yes
		}
	}
	return remedy.Unknown
}

// serveHint tells a user at a terminal how to start a server. The command goes on waiting, because a script may have
// started a server just now.
type serveHint struct {
	endpoint string
	stderr   io.Writer
	once     sync.Once
}

// showIfNoServer prints the hint if nothing listens at the endpoint. Only the first call has an effect.
func (h *serveHint) showIfNoServer(timeout time.Duration) {
	h.once.Do(func() {
		conn, err := net.DialTimeout("tcp", h.endpoint, timeout)
		if err == nil {
			_ = conn.Close()
			return
		}
		advice := remedy.StartServer.Text(remedy.Shape{Installed: Installed()})
		fmt.Fprintf(h.stderr, "No server listens at %s. %s\n", h.endpoint,
			cmp.Or(advice, `"systemctl status holdfast" shows the state of this machine's member.`))
	})
}
