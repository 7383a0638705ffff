package peerlist

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/datadir"
)

// The pause between two rounds of questions grows from firstPause to longestPause.
const firstPause, longestPause = 50 * time.Millisecond, time.Second

// Newcomer is a member without a place in a cluster: its directory is empty, or the cluster has removed it.
type Newcomer struct {
	Request Request
	Token   string // --initial-cluster-token
	List    List
	Dir     *datadir.Dir
	Network Network
	Clock   node.Clock

	// Obstacle returns why no cluster may be founded although all members are empty, or nil.
	Obstacle func(ctx context.Context) error
	// Announce gets the Status with which the member must answer from then on.
	Announce func(Status)
	// Waiting is told after each round what the member waits for.
	Waiting func(why string)
}

// Entry is how a newcomer becomes a member. One of the fields is set.
type Entry struct {
	Founders []string // the peer URLs of a new cluster
	Admitted Admission
}

// Enter asks the listed members until this one may found a cluster or is admitted. With a directory that is not empty,
// it never founds. It fails only if ctx ends or the directory cannot be used.
func (n *Newcomer) Enter(ctx context.Context) (Entry, error) {
	v := view{self: n.Request.URL, token: n.Token}
	var err error
	if v.pledge, err = n.Dir.Pledge(); err != nil {
		return Entry{}, err
	}
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		var d decision
		if v.list, err = n.List(); err != nil {
			n.announce(view{self: v.self}) // the others must not found with a list that may be outdated
			d.why = err.Error()
		} else {
			n.announce(v)
			v.answers = n.ask(ctx, v.list)
			d = decide(v)
		}
		switch d.action {
		case found:
			return Entry{Founders: v.pledge}, nil
		case pledge:
			if err := n.obstacle(ctx); err != nil {
				d.why = "all listed members are empty, but no new cluster is created: " + err.Error()
				break
			}
			if err := n.Dir.SetPledge(v.list); err != nil {
				return Entry{}, err
			}
			v.pledge, pause = v.list, firstPause/2
			continue
		case join:
			admitted, err := n.Network.Join(ctx, d.leader, n.Request)
			if err == nil {
				return Entry{Admitted: admitted}, nil
			}
			d.why = fmt.Sprintf("the leader at %s has not admitted this member yet: %v", d.leader, err)
		}
		n.Waiting(d.why)
		timer := n.Clock.NewTimer(pause)
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return Entry{}, fmt.Errorf("start: %s: %w", d.why, context.Cause(ctx))
		}
	}
}

// obstacle returns why this member must not found a cluster, or nil.
func (n *Newcomer) obstacle(ctx context.Context) error {
	if !n.Dir.Fresh() {
		return fmt.Errorf("%s has the data of a removed member; start it with --force-new-cluster, or move the data away", n.Dir.Path())
	}
	kept, err := n.Dir.SetAsideCopies()
	if err != nil {
		return err
	}
	if len(kept) > 0 {
		return fmt.Errorf("%s has the data of an earlier member; start from it with --force-new-cluster, or move it away", kept[0])
	}
	return n.Obstacle(ctx)
}

func (n *Newcomer) announce(v view) {
	if !n.Dir.Fresh() {
		n.Announce(Status{Cluster: ID(n.Dir.Identity().Cluster)})
		return
	}
	s := Status{URL: v.self}
	s.Planned, _ = genesis(v.token, v.list, v.self)
	s.Pledged, _ = genesis(v.token, v.pledge, v.self)
	n.Announce(s)
}

// ask asks all other listed members concurrently.
func (n *Newcomer) ask(ctx context.Context, list []string) []answer {
	others := slices.DeleteFunc(slices.Clone(list), func(url string) bool { return url == n.Request.URL })
	answers := make([]answer, len(others))
	var asked sync.WaitGroup
	for i, url := range others {
		asked.Go(func() {
			s, err := n.Network.Status(ctx, url)
			answers[i] = answer{s, url, err}
		})
	}
	asked.Wait()
	return answers
}

// WasRemoved asks the listed members once, and reports whether one knows that the member id was removed.
func (n *Newcomer) WasRemoved(ctx context.Context, id ident.Identity) bool {
	list, _ := n.List() // the last good list will do
	return slices.ContainsFunc(n.ask(ctx, list), func(a answer) bool {
		return a.err == nil && a.Cluster == ID(id.Cluster) && slices.Contains(a.Removed, ID(id.Member))
	})
}

// FindCopy asks the listed members once, and returns the peer URL of another process that runs as the member id, or "".
func (n *Newcomer) FindCopy(ctx context.Context, id ident.MemberID) string {
	list, _ := n.List() // the last good list will do
	for _, a := range n.ask(ctx, list) {
		if a.err == nil && a.Member == ID(id) && a.URL != n.Request.URL { // another item may lead to this process
			return a.from
		}
	}
	return ""
}
