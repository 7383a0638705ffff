package node

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/event"
	"holdfast/internal/state/command"
)

// limitation is what admission does to a client that asks for too much.
type limitation int

const (
	delayed limitation = iota
	refusedForMemory
	refusedForSpace
	limitations // their number
)

var limitationTexts = [limitations]string{
	delayed: "a client sends writes faster than the cluster applies them; they wait, " +
		"and other clients go first",
	refusedForMemory: "a client's requests are refused, because too many are pending",
	refusedForSpace:  "a client's writes are refused, because there is no space",
}

// limitReportInterval is the least time between two reports of one limitation.
const limitReportInterval = time.Minute

// limitReports has the node's time from which each limitation is reported again.
type limitReports [limitations]atomic.Int64

// reportLimited is the one place that tells the operator that a client is delayed or refused. It is cheap enough to be
// called for every request. d is nil for a command that is not a client's write, which is not reported.
func (n *Node) reportLimited(what limitation, user string, d *command.Demand) {
	now, due := n.now(), n.limitReports[what].Load()
	if d == nil || int64(now) < due || !n.limitReports[what].CompareAndSwap(due, int64(now+limitReportInterval)) {
		return
	}
	address := ""
	if d.Address != nil {
		address = d.Address.String()
	}
	n.Logger.Warn(limitationTexts[what], zap.String("user", user), zap.String("address", address))
	if what == delayed { // the record finds refusals by itself, in the results of the calls
		client := "the client"
		if user != "" {
			client = "the user " + user
		}
		n.Events.Report(event.Throttled, "%v delayed a flood of writes from %s at %s",
			n.Identity.Member, client, address)
	}
}
