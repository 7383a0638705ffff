package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/state/member"
)

// activityReport holds a member's recent reads and slow calls. It is sent to other members as JSON.
type activityReport struct {
	Reads   []busyRead
	Seconds float64 // the period that Reads covers
	Slowest []activity.Call
	Now     *activity.Point // nil before there is one
}

// busyRead is an interval of keys with the number of times that it was read.
type busyRead struct {
	Key, End []byte // as in a RangeRequest
	Times    int64
}

// report returns this member's recent load for Browse.Busiest: how often each key range was read in the last few
// minutes, the slowest calls, and the latest sample of its request rates and resource use.
func (r *activityRecorder) report() activityReport {
	windowStart, _ := r.windowStart()
	samples := r.reads.Since(windowStart)
	// Reads are sampled: each sample stands for Weight reads. Add them up by key range.
	type interval struct{ key, end string }
	readCounts := map[interval]float64{}
	for _, read := range samples {
		key, end := read.Interval.Wire()
		readCounts[interval{string(key), string(end)}] += read.Weight
	}
	result := activityReport{Seconds: max(time.Since(windowStart).Seconds(), 1), Slowest: r.slow.Calls()}
	for keys, count := range readCounts {
		result.Reads = append(result.Reads, busyRead{[]byte(keys.key), []byte(keys.end), int64(count + 0.5)})
	}
	result.Now = r.latest()
	return result
}

// ActivityReport returns this member's report as JSON, for another member's fetchActivity (the peer call
// node.CallBusy).
func (s *Server) ActivityReport(context.Context) ([]byte, error) {
	return json.Marshal(s.activity.report())
}

// memberActivity is a member's report, or why there is none.
type memberActivity struct {
	member.Member
	activityReport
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
func (b *browseServer) clusterActivity(ctx context.Context) ([]memberActivity, error) {
	o := &b.peers
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.at) > activityCacheTTL {
		members, err := b.s.node.Members(ctx, false)
		if err != nil {
			return nil, b.s.readFailed(err)
		}
		o.members = b.fetchActivity(context.WithoutCancel(ctx), members) // the next caller needs the answers too
		o.at = time.Now()
	}
	all := slices.Clone(o.members)
	for i := range all {
		if all[i].ID == b.s.node.MemberID() {
			all[i].activityReport = b.s.activity.report()
		}
	}
	return all, nil
}

// fetchActivity asks all members but this one for their recent reads, slow calls and load, concurrently. The result has
// an element for every member, ordered by name; its field problem says why a member gave no report.
func (b *browseServer) fetchActivity(ctx context.Context, members []member.Member) []memberActivity {
	ctx, cancel := context.WithTimeout(ctx, activityTimeout)
	defer cancel()
	all := make([]memberActivity, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		all[i].Member = m
		if m.ID == b.s.node.MemberID() {
			continue
		}
		asked.Go(func() {
			report, err := b.s.o.CallPeer(ctx, m.ID, node.CallBusy, nil)
			if err == nil {
				err = json.Unmarshal(report, &all[i].activityReport)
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
