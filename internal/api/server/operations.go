package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/lib/event"
)

// operations are the calls of administrators that become events, by the names of their methods.
var operations = map[string]string{
	"MemberAdd":           "added a member",
	"MemberRemove":        "removed a member",
	"MemberUpdate":        "changed a member's peer URLs",
	"MemberPromote":       "promoted a learner",
	"Change":              "changed the membership",
	"MoveLeader":          "moved the leadership",
	"Alarm":               "raised or cleared an alarm",
	"Snapshot":            "saved a snapshot",
	"Repair":              "repaired a member",
	"Purge":               "purged deleted values",
	"RaiseMachineVersion": "finished an upgrade",
	"AuthEnable":          "enabled authentication",
	"AuthDisable":         "disabled authentication",
}

// reportOperation records who has made a successful call that is listed in operations.
func (s *Server) reportOperation(ctx context.Context, m *method, request any) {
	if r, ok := request.(*pb.AlarmRequest); ok && r.Action == pb.AlarmRequest_GET {
		return
	}
	what := event.Textf("%s %s through %v", s.describeCaller(ctx), m.operation, s.node.MemberID())
	s.o.Record.Report(event.Event{Kind: event.Operation, What: what})
}
