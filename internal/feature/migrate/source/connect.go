package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
)

// This file chooses a member of the source, and leaves one that has stopped answering without closing its connections.

const (
	headStart     = 250 * time.Millisecond // of one member, before the next one is tried as well
	probeInterval = 250 * time.Millisecond
	probeTimeout  = time.Second      // after which a silent member is left for one that answers
	avoidFor      = 30 * time.Second // for which a member that was left is tried last
)

// Connect connects to one of the source's members. With preferFollower, it is one that does not lead if any such answers:
// hashes and copies stop or slow the writers of the member that makes them. Each call begins with the
// endpoint after the one that the last call returned.
func (s *Source) Connect(ctx context.Context, preferFollower bool) (*Remote, error) {
	return s.connectAny(ctx, s.order(), preferFollower)
}

// ConnectToCluster is Connect, but refuses a member of another cluster.
func (s *Source) ConnectToCluster(ctx context.Context, cluster ident.ClusterID, preferFollower bool) (*Remote, error) {
	r, err := s.Connect(ctx, preferFollower)
	if err != nil {
		return nil, err
	}
	if err := r.belongsTo(cluster); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// belongsTo returns a BrokenError if this is a member of another cluster.
func (r *Remote) belongsTo(cluster ident.ClusterID) error {
	if r.Cluster != cluster {
		return Broken("%s belongs to the cluster %v, and not to %v, which this one follows", r.Endpoint, r.Cluster, cluster)
	}
	return nil
}

// order returns the indexes of the endpoints in the order to try: from s.next on, with recently silent ones last.
func (s *Source) order() (places []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var last []int
	for i := range s.o.Endpoints {
		if at := (s.next + i) % len(s.o.Endpoints); time.Since(s.left[at]) < avoidFor {
			last = append(last, at)
		} else {
			places = append(places, at)
		}
	}
	return append(places, last...)
}

// connectAny returns a connection to the first of the endpoints with these indexes that answers; with preferFollower, to the
// leader only if no other does. It starts them in order, headStart apart, without waiting for a slow one. After the last it
// begins again while any is silent: a login is lost if a member passes it to a frozen leader.
func (s *Source) connectAny(ctx context.Context, indexes []int, preferFollower bool) (*Remote, error) {
	type result struct {
		at  int
		r   *Remote
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	results, begun, pending := make(chan result), 0, 0
	var leader *Remote
	defer func() {
		cancel()
		for ; pending > 0; pending-- {
			if late := <-results; late.err == nil {
				late.r.Close()
			}
		}
	}()
	failures := make([]error, len(s.o.Endpoints))
	maxAttempts := len(indexes)
	if len(s.o.Endpoints) > 1 {
		maxAttempts += int(CallTimeout/probeTimeout) - 1
	}
	next := time.NewTimer(0)
	defer next.Stop()
	for pending > 0 || begun < len(indexes) {
		select {
		case <-next.C:
			if leader != nil && begun >= len(indexes) {
				return s.chosen(leader), nil
			}
			if begun == maxAttempts {
				continue
			}
			at := indexes[begun%len(indexes)]
			begun, pending = begun+1, pending+1
			go func() {
				r, err := s.ConnectTo(ctx, at)
				results <- result{at, r, err}
			}()
			if next.Reset(headStart); begun >= len(indexes) {
				next.Reset(probeTimeout)
			}
		case got := <-results:
			pending--
			switch {
			case got.err != nil:
				failures[got.at] = fmt.Errorf("%s: %w", s.o.Endpoints[got.at].String(), got.err)
			case !preferFollower || !got.r.Leads:
				if leader != nil {
					leader.Close()
				}
				return s.chosen(got.r), nil
			case leader == nil:
				leader = got.r
			default:
				got.r.Close()
			}
			if begun < len(indexes) {
				next.Reset(0)
			}
		}
	}
	if leader != nil {
		return s.chosen(leader), nil
	}
	return nil, fmt.Errorf("no member of the source can be used: %w", errors.Join(failures...))
}

// chosen returns r, and makes the next Connect begin with the endpoint after r's.
func (s *Source) chosen(r *Remote) *Remote {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = r.endpointIndex + 1
	return r
}

// CloseIfFrozen closes the connection as soon as the member is silent while another one answers. All its
// calls then fail. elected, which may be nil, is called when the source has held an election.
func (r *Remote) CloseIfFrozen(elected func()) {
	if len(r.source.o.Endpoints) < 2 {
		return
	}
	go func() {
		for throttle.Sleep(r.open, probeInterval); r.open.Err() == nil; throttle.Sleep(r.open, probeInterval) {
			probe, answered := context.WithCancel(r.open)
			silent := time.AfterFunc(probeTimeout, func() { r.closeIfOtherAnswers(probe) })
			s, err := pb.NewMaintenanceClient(r.Conn).Status(probe, &pb.StatusRequest{})
			silent.Stop()
			answered()
			if err == nil && s.RaftTerm > r.term && elected != nil {
				elected()
				elected = nil
			}
		}
	}()
}

// closeIfOtherAnswers is called while r's member is silent, and ctx ends when it answers. If another member answers first, r is
// closed, and its endpoint is tried last for a while. If none does, changing members would not help.
func (r *Remote) closeIfOtherAnswers(ctx context.Context) {
	s := r.source
	for ; ctx.Err() == nil; throttle.Sleep(ctx, probeInterval) {
		other, err := s.connectAny(ctx, slices.DeleteFunc(s.order(), func(at int) bool { return at == r.endpointIndex }), false)
		if err != nil {
			continue
		}
		other.Close()
		if ctx.Err() == nil {
			s.mu.Lock()
			s.left[r.endpointIndex], s.next = time.Now(), other.endpointIndex
			s.mu.Unlock()
			r.Close()
		}
	}
}
