package browseapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"holdfast/internal/api/callstats"
	"holdfast/internal/state/member"
)

// CallBusy is the peer call that asks for a member's recent activity.
const CallBusy = "busy"

// ActivityReport returns this member's report as JSON, for another member's fetchActivity (the peer call
// CallBusy).
func (b *Service) ActivityReport(context.Context) ([]byte, error) {
	return json.Marshal(b.host.Stats.Report())
}

// memberActivity is a member's report, or why there is none.
type memberActivity struct {
	member.Member
	callstats.Report
	problem string
}

// activityCache keeps the other members' reports for a moment, so that many callers cost them no more than one.
type activityCache struct {
	mu      sync.Mutex // held while the members are asked
	at      time.Time
	members []memberActivity
}

const (
	activityCacheTTL = 2 * time.Second // how long the reports are reused
	activityTimeout  = 2 * time.Second // for a member that does not answer
)

// clusterActivity returns the recent reads, slow calls and load of all members, ordered by name. The reports of the
// other members are cached for a moment; this member's is always fresh.
func (b *Service) clusterActivity(ctx context.Context) ([]memberActivity, error) {
	o := &b.peers
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.at) > activityCacheTTL {
		members, err := b.host.Node.Members(ctx, false)
		if err != nil {
			return nil, b.host.ReadFailed(err)
		}
		o.members = b.fetchActivity(context.WithoutCancel(ctx), members) // the next caller needs the answers too
		o.at = time.Now()
	}
	all := slices.Clone(o.members)
	for i := range all {
		if all[i].ID == b.host.Node.MemberID() {
			all[i].Report = b.host.Stats.Report()
		}
	}
	return all, nil
}

// fetchActivity asks all members but this one for their recent reads, slow calls and load, concurrently. The result has
// an element for every member, ordered by name; its field problem says why a member gave no report.
func (b *Service) fetchActivity(ctx context.Context, members []member.Member) []memberActivity {
	ctx, cancel := context.WithTimeout(ctx, activityTimeout)
	defer cancel()
	all := make([]memberActivity, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		all[i].Member = m
		if m.ID == b.host.Node.MemberID() {
			continue
		}
		asked.Go(func() {
			report, err := b.host.CallPeer(ctx, m.ID, CallBusy, nil)
			if err == nil {
				err = json.Unmarshal(report, &all[i].Report)
			}
			if errors.Is(err, context.DeadlineExceeded) {
				err = errors.New("it does not answer in time")
			}
			if err != nil {
				all[i].problem = err.Error()
			}
		})
	}
	asked.Wait()
	slices.SortStableFunc(all, func(a, b memberActivity) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
