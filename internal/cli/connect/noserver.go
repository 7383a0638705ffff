package connect

import (
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/feature/diagnose/doctor"
)

// usesDefaultEndpoint reports whether no flag, variable, context or credentials file names a cluster.
func (g *Globals) usesDefaultEndpoint(cmd *cobra.Command) bool {
	inFile := g.contextHasEndpoints || g.credentials != ""
	return !inFile && !HasEndpoints(cmd) && g.DiscoverySRV == ""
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
		fmt.Fprintf(h.stderr, "No server listens at %s. %s\n", h.endpoint, doctor.AdviceStartServer)
	})
}
