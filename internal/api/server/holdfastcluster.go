package server

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// holdfastClusterServer serves the service holdfast.v1.Cluster, which etcd does not have.
// cluster.proto describes its methods and messages.
type holdfastClusterServer struct {
	holdfastpb.UnimplementedClusterServer
	s *Server
}

// rejectUnknownFields returns an error if a request has fields that this version does not know, so that a newer
// client's option is not silently ignored. what names the request.
func rejectUnknownFields(what string, m proto.Message) error {
	if len(m.ProtoReflect().GetUnknown()) == 0 {
		return nil
	}
	return status.Errorf(codes.InvalidArgument, "%s has fields that this version of Holdfast does not know", what)
}

// maxSteps limits the steps of one change. No cluster has that many members.
const maxSteps = 64

// Change serves Cluster.Change: it changes the membership in several steps at once, and returns the members after it.
func (c *holdfastClusterServer) Change(ctx context.Context, r *holdfastpb.ChangeRequest) (*holdfastpb.ChangeResponse, error) {
	if len(r.Steps) > maxSteps {
		return nil, status.Errorf(codes.InvalidArgument, "the membership change has %d steps, and the limit is %d", len(r.Steps), maxSteps)
	}
	var change command.MemberChange
	for _, step := range r.Steps {
		if err := rejectUnknownFields("the membership change", step); err != nil {
			return nil, err
		}
		next := command.MemberStep{Op: command.MemberOp(step.Operation), ID: ident.MemberID(step.Id)}
		switch {
		case next.Op.Adds():
			var err error
			if next.PeerURLs, err = peerURLs(step.PeerUrls); err != nil {
				return nil, err
			}
			next.ID = c.s.node.NewMemberID(next.PeerURLs)
		case len(step.PeerUrls) > 0:
			return nil, status.Error(codes.InvalidArgument, "peer URLs are allowed only when a member is added")
		}
		change.Steps = append(change.Steps, next)
	}
	if err := change.Check(); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if change.UsesRoles() && c.s.o.RequireVersion != nil {
		if err := c.s.o.RequireVersion(ctx, machine.RolesVersion); err != nil {
			return nil, rpcerror.Status(err)
		}
	}
	body, err := c.s.changeMembers(ctx, change)
	if err != nil {
		return nil, err
	}
	// The machine has encoded the members as a MemberListResponse, whose fields are the same.
	response := &holdfastpb.ChangeResponse{}
	if err := proto.Unmarshal(body, response); err != nil {
		return nil, err
	}
	members, _ := c.s.node.Members(ctx, false) // only a linearizable list can fail
	for _, m := range response.Members {
		isObserver := func(one member.Member) bool { return uint64(one.ID) == m.Id && one.Observer }
		m.IsObserver = m.IsLearner && slices.ContainsFunc(members, isObserver)
	}
	response.Header = c.s.holdfastHeader(0)
	return response, nil
}

// Roles serves Cluster.Roles.
func (c *holdfastClusterServer) Roles(
	ctx context.Context, _ *holdfastpb.RolesRequest,
) (*holdfastpb.RolesResponse, error) {
	members, err := c.s.readMembers(ctx, true)
	if err != nil {
		return nil, err
	}
	response := &holdfastpb.RolesResponse{Header: c.s.holdfastHeader(0)}
	for _, m := range members {
		response.Members = append(response.Members, MemberMessage(m))
	}
	return response, nil
}

// MemberMessage describes a member for the service holdfast.v1.
func MemberMessage(m member.Member) *holdfastpb.Member {
	return &holdfastpb.Member{Id: uint64(m.ID), Name: m.Name, PeerUrls: m.PeerURLs, ClientUrls: m.ClientURLs,
		IsLearner: m.Learner, IsObserver: m.Observer}
}

// holdfastHeader returns the header of a response of this service.
func (s *Server) holdfastHeader(revision ident.Revision) *holdfastpb.ResponseHeader {
	h := s.header.message(revision, s.node.Status().Term)
	return &holdfastpb.ResponseHeader{ClusterId: h.ClusterId, MemberId: h.MemberId, Revision: h.Revision, RaftTerm: h.RaftTerm}
}

// Hash serves Cluster.Hash: the hash of the keys at r.Revision as an etcd compacted at r.Compacted would compute it, so
// that the two can be compared.
func (c *holdfastClusterServer) Hash(ctx context.Context, r *holdfastpb.HashRequest) (*holdfastpb.HashResponse, error) {
	h, err := c.s.node.KV().EtcdHash(ctx, max(ident.Revision(r.Revision), 0), ident.Revision(r.Compacted))
	if err != nil {
		return nil, c.s.readFailed(err)
	}
	return &holdfastpb.HashResponse{
		Header:    c.s.holdfastHeader(c.s.node.KV().Revision()),
		Hash:      h.Hash,
		Revision:  int64(h.Revision),
		Compacted: int64(h.Compacted),
		Unordered: h.Unordered,
	}, nil
}
