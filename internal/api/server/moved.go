package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// moved returns an error if a migration has left this member with outdated keys: another cluster accepts the writes,
// and this one does not copy them. The error says where the data is. The member then refuses linearizable reads,
// watches and backups, and is not ready.
func (s *Server) moved() error {
	if !s.has(health.RefusesCurrent) {
		return nil
	}
	where, advice := s.movedTo()
	return status.Errorf(codes.FailedPrecondition, "the keys of this member are out of date: use %s; %s", where, advice)
}

// movedTo says which cluster has the current keys. It is empty if this one has.
func (s *Server) movedTo() (where, advice string) {
	switch migration := s.node.Following(); {
	case migration.Reopened():
		return `the etcd that was opened with "holdfast follow reopen"`, `"holdfast follow status" says more`
	case migration.State == machine.Follows && len(s.o.Settings.Follow) == 0:
		return migration.DescribeSource(), "or start this member with --follow=<its URLs>"
	case migration.State == machine.Broken && s.front == nil:
		return migration.DescribeSource(), "this cluster can no longer follow it"
	}
	return "", ""
}

// readIndex waits until a linearizable read of keys or leases is safe.
func (s *Server) readIndex(ctx context.Context) error {
	if err := s.node.ReadIndex(ctx); err != nil {
		return err
	}
	return s.moved()
}

// readIndexFor is readIndex, except for the read with which "follow return --keep-ready" asks for the revision. That
// of release 0.3.0 would never learn of the failback otherwise, and would keep all leases of the etcd alive.
func (s *Server) readIndexFor(ctx context.Context, r *command.Range) error {
	if key, end := r.Interval.Wire(); r.CountOnly && string(key) == "\x00" && len(end) == 0 {
		return s.node.ReadIndex(ctx)
	}
	return s.readIndex(ctx)
}
