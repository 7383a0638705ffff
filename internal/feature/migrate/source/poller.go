package source

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
)

// Sink is a copy of the source: a cluster that follows it, or a file. A Stream brings it the revisions.
type Sink interface {
	// Revision returns its latest revision, and the one up to which it is compacted.
	Revision() (latest, compacted ident.Revision)
	// Leases returns the TTLs of its leases. The caller may change the map.
	Leases() map[ident.LeaseID]int64
	// Change grants and ends leases, or compacts.
	Change(context.Context, command.SourceMetadata) error
}

// PollInterval is how often a Poller should be called.
const PollInterval = time.Second

// Poller gives a Sink what a watch does not deliver: leases and compactions.
type Poller struct {
	Sink Sink
	// UnknownTTL is the TTL that the sink gives a lease until it knows the right one, or 0.
	UnknownTTL int64

	recheckOffset int                              // decides whose turn it is to be asked for its TTL again
	goneAt        map[ident.LeaseID]ident.Revision // the source's revision when a lease of the sink was first missing there
}

// leaseBatchSize is how many new leases are asked for before the sink gets them.
const leaseBatchSize = 1000

// RechecksPerPoll is how many known leases a poll asks for their TTL again, in turn. A lease may have been revoked
// and granted anew between two polls, with the same id and another TTL.
const RechecksPerPoll = 32

// SyncLeases gives the sink the leases that are new at the source, and ends those that are gone. It also asks for the TTLs of
// recheck known leases, in turn, because a lease may have been revoked and granted anew with the same id.
func (p *Poller) SyncLeases(ctx context.Context, r *Remote, recheck int) error {
	known := p.Sink.Leases()
	ids, err := r.Leases(ctx)
	if err != nil {
		return err
	}
	slices.Sort(ids)
	p.recheckOffset += recheck
	var toAsk []ident.LeaseID
	gone := maps.Clone(known)
	for i, id := range ids {
		delete(gone, id)
		if ttl, ok := known[id]; !ok || ttl == p.UnknownTTL || (i+p.recheckOffset)%len(ids) < recheck {
			toAsk = append(toAsk, id)
		}
	}
	var change command.SourceMetadata
	for some := range slices.Chunk(toAsk, leaseBatchSize) {
		if len(change.Leases) > 0 {
			if err := p.Sink.Change(ctx, change); err != nil {
				return err
			}
		}
		granted, err := r.Granted(ctx, some)
		if err != nil {
			return err
		}
		change.Leases = slices.DeleteFunc(granted, func(g command.LeaseGrant) bool { return g.TTL == known[g.ID] })
	}
	if change.Ended, err = p.ended(ctx, r, slices.Sorted(maps.Keys(gone))); err != nil {
		return err
	}
	if len(change.Leases)+len(change.Ended) == 0 {
		return nil
	}
	return p.Sink.Change(ctx, change)
}

// ended returns those of the leases that are gone at the source which the sink may end now. A key that named such a lease
// may still be on its way, and so may the revision that deletes it. So the sink must first reach the revision at which
// the lease was found missing.
func (p *Poller) ended(ctx context.Context, r *Remote, gone []ident.LeaseID) ([]ident.LeaseID, error) {
	if len(gone) == 0 {
		p.goneAt = nil
		return nil, nil
	}
	latest, err := r.Revision(ctx)
	if err != nil {
		return nil, err
	}
	before := p.goneAt
	p.goneAt = map[ident.LeaseID]ident.Revision{}
	AwaitRevision(ctx, p.Sink, latest, PollInterval)
	reached, _ := p.Sink.Revision()
	return slices.DeleteFunc(gone, func(id ident.LeaseID) bool {
		at := cmp.Or(before[id], latest)
		if reached < at {
			p.goneAt[id] = at
		}
		return reached < at
	}), nil
}

// SyncCompaction compacts the sink as far as the source, if the sink has these revisions.
func (p *Poller) SyncCompaction(ctx context.Context, r *Remote) error {
	latest, known := p.Sink.Revision()
	compacted, err := r.Compacted(ctx, known)
	if compacted = min(compacted, latest); err != nil || compacted <= max(known, 1) {
		return err
	}
	return p.Sink.Change(ctx, command.SourceMetadata{Compacted: compacted})
}

// AwaitRevision waits for a revision, and reports whether the sink has it within timeout.
func AwaitRevision(ctx context.Context, s Sink, rev ident.Revision, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for pause := 50 * time.Microsecond; ; pause = min(2*pause, time.Millisecond) {
		if latest, _ := s.Revision(); latest >= rev || !throttle.Sleep(ctx, pause) {
			return latest >= rev
		}
	}
}
