package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
)

// reportOperation records who has made a successful call whose rule has an Operation.
func (s *Server) reportOperation(ctx context.Context, m *method, request any) {
	did := m.Operation
	if r, ok := request.(*pb.AlarmRequest); ok {
		switch r.Action {
		case pb.AlarmRequest_GET:
			return
		case pb.AlarmRequest_DEACTIVATE:
			did = "cleared an alarm"
		}
	}
	what := event.Textf("%s %s through %v", s.describeCaller(ctx), did, s.node.MemberID())
	s.o.Record.Report(event.Event{Kind: event.Operation, What: what})
}

// reportCompaction records who has compacted the history. The story folds the regular compactions of a caller.
func (s *Server) reportCompaction(ctx context.Context, revision ident.Revision) {
	caller := s.describeCaller(ctx)
	what := event.Textf("%s compacted the history to revision %d through %v", caller, revision, s.node.MemberID())
	s.o.Record.Report(event.Event{Kind: event.Compaction, What: what, Topic: caller})
}

// reportAccess records a successful call that grants the role root. It also records one that takes access away,
// because that explains the errors that follow.
func (s *Server) reportAccess(ctx context.Context, request any) {
	var did string
	switch r := request.(type) {
	case *pb.AuthUserGrantRoleRequest:
		if r.Role != "root" {
			return
		}
		did = "granted the role root to " + r.User
	case *pb.AuthUserDeleteRequest:
		did = "deleted the user " + r.Name
	case *pb.AuthUserChangePasswordRequest:
		did = "changed the password of " + r.Name
	case *pb.AuthUserRevokeRoleRequest:
		did = "revoked the role " + r.Role + " from " + r.Name
	case *pb.AuthRoleDeleteRequest:
		did = "deleted the role " + r.Role
	case *pb.AuthRoleRevokePermissionRequest:
		did = "revoked the permission of the role " + r.Role + " for " + string(r.Key)
	default:
		return
	}
	what := event.Textf("%s %s through %v", s.describeCaller(ctx), did, s.node.MemberID())
	s.o.Record.Report(event.Event{Kind: event.Access, What: what})
}
