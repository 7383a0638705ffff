package node

import (
	"context"

	"holdfast/internal/lib/metric"
)

// runWatchers serves the watchers that lag. The applier serves the others.
func (n *Node) runWatchers(ctx context.Context) {
	if err := n.hub.Run(ctx); err != nil {
		n.Fail(err)
	}
}

// reportWatchers reports the hub's metrics under etcd's names.
func (n *Node) reportWatchers(r metric.Report) {
	c := n.hub.Counts()
	r.Gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.", float64(c.Streams))
	r.Gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.", float64(c.Watchers))
	r.Gauge("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.", float64(c.Lagging))
	r.Gauge("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.", float64(c.Pending))
	r.Counter("etcd_debugging_mvcc_events_total", "Total number of events sent by this member.", float64(c.Sent))
	r.Counter("holdfast_watch_history_reads_total", "Changes read from the store for watchers that were far behind.", float64(c.Read))
}
