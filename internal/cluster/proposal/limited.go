package proposal

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Limitation is what admission does to a client that asks for too much.
type Limitation int

const (
	Delayed Limitation = iota
	RefusedForMemory
	RefusedForSpace
	limitations // their number
)

var limitationTexts = [limitations]string{
	Delayed: "a client sends writes faster than the cluster applies them; they wait, " +
		"and other clients go first",
	RefusedForMemory: "a client's requests are refused, because too many are pending",
	RefusedForSpace:  "a client's writes are refused, because there is no space",
}

// limitReportInterval is the least time between two reports of one limitation.
const limitReportInterval = time.Minute

// Reporter is the one place that tells the operator that a client is delayed or refused.
type Reporter struct {
	Member ident.MemberID
	Now    func() time.Duration
	Logger *zap.Logger
	Events event.Sink

	due [limitations]atomic.Int64 // the time from which each limitation is reported again
}

// Report logs a limitation, unless the same one was logged lately. It is cheap enough to be
// called for every request. d is nil for a command that is not a client's write, which is not reported.
func (r *Reporter) Report(what Limitation, user string, d *command.Demand) {
	now, due := r.Now(), r.due[what].Load()
	if d == nil || int64(now) < due || !r.due[what].CompareAndSwap(due, int64(now+limitReportInterval)) {
		return
	}
	address := ""
	if d.Address != nil {
		address = d.Address.String()
	}
	r.Logger.Warn(limitationTexts[what], zap.String("user", user), zap.String("address", address))
	if what == Delayed { // the record finds refusals by itself, in the results of the calls
		client := "the client"
		if user != "" {
			client = "the user " + user
		}
		r.Events.Report(event.Throttled, "%v delayed a flood of writes from %s at %s",
			r.Member, client, address)
	}
}
