package clusterapi

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/api/server"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// maxSteps limits the steps of one change. No cluster has that many members.
const maxSteps = 64

// Change serves Cluster.Change: it changes the membership in several steps at once, and returns the members after it.
func (c *Service) Change(ctx context.Context, r *holdfastpb.ChangeRequest) (*holdfastpb.ChangeResponse, error) {
	if len(r.Steps) > maxSteps {
		return nil, status.Errorf(codes.InvalidArgument, "the membership change has %d steps, and the limit is %d", len(r.Steps), maxSteps)
	}
	var change command.MemberChange
	for _, step := range r.Steps {
		if err := rpcerror.RejectUnknownFields("the membership change", step); err != nil {
			return nil, err
		}
		next := command.MemberStep{Op: command.MemberOp(step.Operation), ID: ident.MemberID(step.Id)}
		switch {
		case next.Op.Adds():
			var err error
			if next.PeerURLs, err = server.ParsePeerURLs(step.PeerUrls); err != nil {
				return nil, err
			}
			next.ID = c.host.Node.NewMemberID(next.PeerURLs)
		case len(step.PeerUrls) > 0:
			return nil, status.Error(codes.InvalidArgument, "peer URLs are allowed only when a member is added")
		}
		change.Steps = append(change.Steps, next)
	}
	if err := change.Check(); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if change.UsesRoles() && c.host.RequireVersion != nil {
		if err := c.host.RequireVersion(ctx, machine.RolesVersion); err != nil {
			return nil, rpcerror.Status(err)
		}
	}
	body, err := c.host.ChangeMembers(ctx, change)
	if err != nil {
		return nil, err
	}
	// The machine has encoded the members as a MemberListResponse, whose fields are the same.
	response := &holdfastpb.ChangeResponse{}
	if err := proto.Unmarshal(body, response); err != nil {
		return nil, err
	}
	members, _ := c.host.Node.Members(ctx, false) // only a linearizable list can fail
	for _, m := range response.Members {
		isObserver := func(one member.Member) bool { return uint64(one.ID) == m.Id && one.Observer }
		m.IsObserver = m.IsLearner && slices.ContainsFunc(members, isObserver)
	}
	response.Header = c.host.Header(0)
	return response, nil
}

// Roles serves Cluster.Roles.
func (c *Service) Roles(
	ctx context.Context, _ *holdfastpb.RolesRequest,
) (*holdfastpb.RolesResponse, error) {
	members, err := c.host.ReadMembers(ctx, true)
	if err != nil {
		return nil, err
	}
	response := &holdfastpb.RolesResponse{Header: c.host.Header(0)}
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
