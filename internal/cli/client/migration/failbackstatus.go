package migration

import (
	"fmt"
	"io"
	"slices"
	"time"

	"holdfast/internal/feature/migrate/failback"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/shell"
)

// keepReadyTimeout is how old a report of "follow return --keep-ready" may be while that counts as running.
const keepReadyTimeout = 10 * time.Second

// printFailbackStatus prints whether the writes can still move back to the etcd from which this cluster took over, and
// how to keep that possible. b.Open says that this cluster still has every change after b.Revision, the etcd's
// revision. connFlags are the connection flags of this cluster.
func printFailbackStatus(w io.Writer, b *holdfastpb.FollowWayBack, connFlags []string) {
	if b == nil {
		return
	}
	ago := time.Duration(b.KeptNanosecondsAgo)
	fmt.Fprint(w, "The failback path ")
	switch {
	case !b.Open && b.Compacted <= b.Revision:
		fmt.Fprintf(w, "to the etcd %x is closed: its history differs from that of this cluster after revision %d. "+
			"%s.\n", b.Target, b.Revision, failback.SeeBackBySnapshot)
	case !b.Open:
		fmt.Fprintf(w, "to the etcd %x is closed: it is at revision %d, "+
			"and this cluster no longer has all changes since. %s.\n",
			b.Target, b.Revision, failback.SeeBackBySnapshot)
	case ago > 0 && ago < keepReadyTimeout:
		fmt.Fprintf(w, "is open: \"follow return\" keeps the etcd %x ready, at revision %d.\n", b.Target, b.Revision)
	case ago > 0:
		fmt.Fprintf(w, "to the etcd %x is open until this cluster compacts its history beyond revision %d. "+
			"\"follow return --keep-ready\" last reported %v ago: start it again unless it is still catching up.\n",
			b.Target, b.Revision, ago.Round(time.Second))
	default:
		flags := b.Flags
		if len(flags) == 0 {
			flags = []string{"--to=URLS"}
		}
		line := shell.ToCluster(connFlags, slices.Concat([]string{"follow", "return", "--keep-ready"}, flags)...)
		fmt.Fprintf(w, "is open until this cluster compacts its history beyond revision %d. "+
			"Kubernetes compacts every five minutes. To keep the way open, run:\n  %s\n",
			b.Revision, shell.Text(line))
	}
}
