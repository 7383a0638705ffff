package record

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
)

// lossReport records an episode for each large part of a loss. The episode has the kind and the subject that a burst
// of the same keys has, so mergeEpisodes gives readers one event if the part grows into a burst. That event must be the
// burst's, which counts every key. So the episode has a lower amount than any burst. It also begins a millisecond
// earlier, because it would otherwise be a version of the burst's episode.
type lossReport struct {
	began    ident.Revision // of the loss
	deleters []*row
	leases   int64                  // that have expired; only the leader counts them
	open     map[lossPart]*recorded // the last versions
}

// inspect takes the state of the loss after a period, the period's clients, and the number of its expired leases.
func (r *lossReport) inspect(to *Record, l lossState, clients []*row, leases int64) {
	if l.began == 0 {
		return
	}
	if l.began != r.began { // a large loss ends only after a period, which has closed its episodes
		*r = lossReport{began: l.began, open: map[lossPart]*recorded{}}
	}
	deleters := slices.DeleteFunc(slices.Clone(clients), func(c *row) bool { return c.Deleted <= 0 })
	r.deleters = fold(append(r.deleters, deleters...), deletionRule.by, storedShare)
	r.leases += leases

	for part, lost := range l.large {
		e := r.describe(to.name, part, lost)
		switch earlier := r.open[part]; {
		case earlier != nil:
			e.Time = earlier.Time
		case part.expired && r.leases == 0:
			continue // the leader reports it
		case !part.expired && float64(e.Amount) >= deletionRule.least:
			continue // so many keys are a burst, or usual
		}
		e.Amount = min(e.Amount, int64(deletionRule.least)-1)
		r.open[part] = e
	}
	for _, e := range r.open {
		e.Lasts = l.lasts
		to.update(proto.CloneOf(e))
	}
}

// describe returns the event of a part.
func (r *lossReport) describe(member string, part lossPart, lost deletions) *recorded {
	all, main := lost.sums()
	prefix := wholeSegments(main.prefix)
	if part.expired {
		return &recorded{Time: main.from - 1, Until: main.until, Kind: string(event.Expiries), Subject: member,
			Text: fmt.Sprintf("%d keys expired with their leases within %s, mostly %s",
				all.keys, lengthOf(main.from, main.until), DescribeKeys(&row{Key: prefix, Below: true}))}
	}
	subject := strings.TrimSuffix("deletions "+part.tree, " ")
	e := &recorded{Time: main.from - 1, Kind: string(event.Deletions), Subject: subject}
	clients := slices.DeleteFunc(slices.Clone(r.deleters), func(c *row) bool {
		return !bytes.HasPrefix(c.Key, prefix) && !bytes.HasPrefix(prefix, c.Key)
	})
	lost.describe(e, member, clients, minLoss)
	return e
}
