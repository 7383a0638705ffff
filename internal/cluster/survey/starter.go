package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/clock"
	"holdfast/internal/state/member"
	"holdfast/internal/storage/datadir"
)

// The pause between two surveys grows from firstPause to longestPause.
const firstPause, longestPause = 50 * time.Millisecond, time.Second

// Starter makes the surveys of one start, and carries out what their verdicts ask of the directory and the network.
type Starter struct {
	Settings
	Dir     *datadir.Dir
	Network Network
	Clock   clock.Clock

	// List returns the list of --peers, which replaces Peers, Marked and Listed. With an error it returns the last good
	// one. It is nil with etcd's flags.
	List func() (member.List, error)
	// Request is what the member sends to be admitted.
	Request Request
	// Obstacle returns why a list may found no cluster although all members are empty, or nil.
	Obstacle func(ctx context.Context) error
	// Objection, if not nil, returns why the settings forbid a list to found a cluster. That ends the start.
	Objection func() error
	// Announce gets the Status with which the peer ports must answer from then on.
	Announce func(Status) error
	// Waiting is told after each round what the member waits for, and Warn gets the warning of a verdict.
	Waiting, Warn func(why error)
}

// Entry is the end of a start that was not refused.
type Entry struct {
	Verdict
	Founders []string  // for Found: the peer URLs of the new cluster
	Admitted Admission // for Join
}

// Run asks the other peer URLs again and again, with growing pauses, until this member may serve, may found a cluster,
// or is admitted to one. It returns an error if the start is refused or ctx ends.
func (s *Starter) Run(ctx context.Context, d Directory) (e Entry, err error) {
	begun := s.Clock.Now()
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		d.Waited = s.Clock.Now() - begun
		if e.Verdict, err = s.round(ctx, d); err != nil {
			return e, err
		}
		if d.ReplacedBy = e.ReplacedBy; e.Witnesses != nil {
			d.Witnesses = e.Witnesses
		}
		if s.Objection != nil && (e.Action == Pledge || e.Action == Found) {
			if err := s.Objection(); err != nil {
				return e, err
			}
		}
		switch e.Action {
		case Serve, Found:
			e.Founders = d.Pledge
			return e, nil
		case Pledge: // all listed members are empty: record the list, which is the first step of founding a cluster
			if err := s.Obstacle(ctx); err != nil {
				e.Why = "all listed members are empty, but no new cluster is created: " + err.Error()
				break
			}
			if err := s.Dir.SetPledge(s.founders()); err != nil {
				return e, err
			}
			d.Pledge, pause = s.founders(), firstPause/2
			continue
		case Join:
			// The recovered cluster has never heard of a member that the old history has added after the last contact.
			s.Request.Observer = slices.Contains(s.Marked, s.Request.URL) || d.isReplaced()
			if e.Admitted, err = s.Network.Join(ctx, e.Leader, s.Request); err == nil {
				return e, nil
			}
			e.Why = fmt.Sprintf("the leader at %s has not admitted this member yet: %v", e.Leader, err)
		}
		d.Removed = d.Cluster != 0 && !s.Force // any other member with data comes here only if it was removed
		s.Waiting(e.Reason())
		timer := s.Clock.NewTimer(pause)
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return e, fmt.Errorf("start: %s: %w", e.Why, context.Cause(ctx))
		}
	}
}

// round asks all known peer URLs once, and returns the verdict on their answers. Whenever others may decide by this
// member's status, it publishes that first (Announce), so that of two members that start together at least one sees the
// other.
func (s *Starter) round(ctx context.Context, d Directory) (Verdict, error) {
	status, newcomer := Status{Attempt: s.Attempt, Forces: s.Force || d.Recovers}, d.Cluster == 0 || d.Removed
	status.Cluster, status.Lineage, status.NoData = d.Cluster, d.newest(), d.NoData
	if s.List != nil {
		status.URL = s.URLs[0]
		list, err := s.List()
		s.Peers, s.Marked = filter(list.URLs, func(url string) bool { return url != status.URL }), list.Marked
		if s.Listed = slices.Contains(list.URLs, status.URL); err == nil && !s.Listed {
			err = fmt.Errorf("the list no longer has this member's peer URL %s", status.URL)
		}
		if err != nil && newcomer { // the others must not found with a list that may be outdated
			return Verdict{Why: err.Error(), ReplacedBy: d.ReplacedBy}, s.Announce(status)
		}
		if d.Cluster == 0 {
			status.Planned, _ = genesis(s.Token, list.Founders(), status.URL)
			status.Pledged, _ = genesis(s.Token, d.Pledge, status.URL)
		}
	}
	if newcomer || status.Forces && !d.alone() || d.alone() && len(s.Peers) > 0 && !overlap(d.ServedAt, s.URLs) {
		if err := s.Announce(status); err != nil {
			return Verdict{}, err
		}
	}
	answers := Ask(ctx, s.Network, d, s.Settings)
	if ctx.Err() != nil && !newcomer { // a survey that was cut short has seen nothing
		return Verdict{}, fmt.Errorf("start: %w", context.Cause(ctx))
	}
	return s.Judge(d, answers)
}

// Judge decides from the answers of the peers whether this member may start, and records in the data directory what
// later starts must know: a refusal, who has refused it, that its history is replaced, or that it serves at its URL. A
// refusal is returned as an error.
func (s *Starter) Judge(d Directory, answers []Answer) (v Verdict, err error) {
	switch v = Decide(d, s.Settings, answers); {
	case v.Cancels:
		err = s.Dir.EndRecoveryPlan()
	case v.ReplacedBy.Last() != d.ReplacedBy.Last():
		err = s.Dir.SetReplacedBy(v.ReplacedBy)
	case v.Record != "":
		err = s.Dir.SetRefusal(datadir.Refusal{Cause: v.Record, URLs: s.URLs})
	case v.Witnesses != nil && !s.Existing && !s.Dir.Nested(): // etcd's launchers take a directory with a file for a member that has joined
		err = s.Dir.SetWitnesses(v.Witnesses)
	case v.Action == Serve && overlap(d.Refusal.URLs, s.URLs): // the operator has taken --force-new-cluster out
		err = s.Dir.EndRefusal()
	}
	if v.Action == Refuse {
		return v, errors.Join(v.Reason(), err)
	}
	if v.Action == Serve && v.Why != "" {
		s.Warn(v.Reason())
	}
	if v.Begins {
		if err := s.Dir.SetServedAt(s.URLs); err != nil { // a full disk must not stop the start
			s.Warn(err)
		}
	}
	return v, err
}
