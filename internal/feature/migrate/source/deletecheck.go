package source

import (
	"context"
	"fmt"

	"holdfast/internal/lib/ident"
)

// Batch is revisions that follow each other.
type Batch struct {
	Revisions []Revision
	// Keys is the number of keys that the source had after the last of them, or -1. If it is set, a
	// delete may be missing, and the number of keys decides.
	Keys int64
}

// history is what a DeleteChecker asks the member that sends the changes.
type history interface {
	Readable(ctx context.Context, rev ident.Revision) (bool, error)
	Count(ctx context.Context) (keys int64, at ident.Revision, err error)
}

// DeleteChecker finds batches in which deletes may be missing: old versions of etcd leave out the deletes of the
// compacted revision when a watch starts or continues there. It must ask the member that sends the changes: another one
// may compact earlier or later.
type DeleteChecker struct {
	member history
	exact  bool // the member never leaves out a delete

	held  []Revision     // that wait for revision proof
	proof ident.Revision // at which keys were counted; 0 if none were
	keys  int64
}

// NewDeleteChecker returns a DeleteChecker for what r sends.
func NewDeleteChecker(r *Remote) *DeleteChecker {
	return &DeleteChecker{member: r, exact: !omitsDeletes(r.Version)}
}

// Add takes revisions from a watch, and returns those that may be applied. Old versions of etcd leave out the deletes of a
// compacted revision. If the revision before these is still readable, none is missing, and the batch has Keys -1. Otherwise Add
// counts the member's keys, holds revisions back until that of the count has arrived, and returns them with the count, for the
// caller to check.
func (s *DeleteChecker) Add(ctx context.Context, revisions []Revision) ([]Batch, error) {
	if s.exact {
		return []Batch{{revisions, -1}}, nil
	}
	s.held = append(s.held, revisions...)
	var ready []Batch
	for len(s.held) > 0 {
		if s.proof == 0 {
			readable, err := s.member.Readable(ctx, s.held[0].Number-1)
			if err != nil {
				return nil, err
			}
			if readable {
				ready = append(ready, Batch{s.held, -1})
				s.held = nil
				break
			}
			if s.keys, s.proof, err = s.member.Count(ctx); err != nil {
				return nil, err
			}
		}
		n := int(s.proof-s.held[0].Number) + 1
		if n > len(s.held) {
			break
		}
		ready = append(ready, Batch{s.held[:n:n], s.keys})
		s.held, s.proof = s.held[n:], 0
	}
	return ready, nil
}

// omitsDeletes reports whether an etcd of this version may leave out the deletes of its compacted revision.
func omitsDeletes(version string) bool {
	var minor, patch int
	if _, err := fmt.Sscanf(version, "3.%d.%d", &minor, &patch); err != nil {
		return true
	}
	return minor < 4 || minor == 4 && patch <= 33 || minor == 5 && patch <= 15
}
