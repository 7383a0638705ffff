package admin

import (
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"holdfast/internal/cluster/survey"
	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/state/member"
)

// warnOfRunningClusters asks the peers of a restored member what they hold, and warns if that would keep the
// member from starting now. It never fails, because they may be stopped before the start. Without
// certificates it cannot ask peers that use TLS.
func warnOfRunningClusters(cmd *cobra.Command, o restore.Options, r restore.Result) {
	warn := func(text string) { fmt.Fprintf(cmd.ErrOrStderr(), "Warning: %s.\n", text) }
	d := survey.Directory{Path: o.DataDir, Identity: survey.Identity{Cluster: survey.ID(r.Identity.Cluster), Member: survey.ID(r.Identity.Member),
		Incarnation: survey.ID(r.Identity.Incarnation)}, Restored: true}
	var s survey.Settings
	for _, m := range o.Members {
		one := member.Member{PeerURLs: config.URLStrings(m.PeerURLs)}
		if m.Name == o.Name {
			one.ID, s.URLs = r.Identity.Member, one.PeerURLs
		} else {
			s.Peers = append(s.Peers, one.PeerURLs...)
		}
		d.Members = append(d.Members, one)
	}
	if v := survey.Decide(d, s, survey.Ask(cmd.Context(), survey.Client{Dial: new(net.Dialer).DialContext}, d, s)); v.Why != "" {
		warn(v.Why)
	}
	if r.HasPeers {
		warn("this etcd member is one of several, and the new member cannot join the others: stop all of them before it starts, or clients write to " +
			"two stores; to move a cluster that runs, use --follow instead")
	}
	if len(o.Members) == 1 && !isForService(&o) {
		fmt.Fprintln(cmd.ErrOrStderr(), "It is a cluster of its own, and refuses to start while another address of its --peers or --initial-cluster answers with data.")
	}
}
