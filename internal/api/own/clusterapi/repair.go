package clusterapi

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/integrity"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
)

// Repair serves Cluster.Repair, for a member in quarantine: one that refuses requests because its state is wrong. It
// returns when the member's state has been fetched from the others. If the call is cut off, the repair ends too, and
// may be started again.
func (c *Service) Repair(ctx context.Context, r *holdfastpb.RepairRequest) (*holdfastpb.RepairResponse, error) {
	if r.Member != 0 && ident.MemberID(r.Member) != c.host.Node.MemberID() {
		return c.repairOther(ctx, r.Member)
	}
	cause := c.o.Integrity.Quarantine()
	repaired, err := c.o.Integrity.Repair(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case errors.Is(err, integrity.ErrNothingToRepair):
		return nil, rpcerror.Mistake{Counted: codes.NotFound, Text: err.Error()}
	case errors.Is(err, integrity.ErrRepairing),
		errors.Is(err, integrity.ErrNobodyToAsk), errors.Is(err, integrity.ErrDiverged):
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	case err != nil:
		return nil, status.Error(codes.Unavailable, err.Error()) // the text with all its reasons, for operators
	}
	return &holdfastpb.RepairResponse{
		Header:      c.host.CurrentHeader(),
		Cause:       cause,
		Index:       uint64(repaired.Index),
		Revision:    int64(repaired.Revision),
		Nanoseconds: int64(repaired.Took),
	}, nil
}

// repairOther passes a repair on to another member.
func (c *Service) repairOther(ctx context.Context, member uint64) (*holdfastpb.RepairResponse, error) {
	if c.o.RepairMember == nil {
		return nil, rpcerror.Unimplemented("holdfast.v1.Cluster", "Repair of another member")
	}
	begun := time.Now()
	switch err := c.o.RepairMember(ctx, member); {
	case err != nil && ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case err != nil && strings.Contains(err.Error(), integrity.ErrNothingToRepair.Error()): // only its text comes from the other member
		return nil, rpcerror.Mistake{Counted: codes.NotFound, Text: integrity.ErrNothingToRepair.Error()}
	case err != nil && strings.Contains(err.Error(), integrity.ErrDiverged.Error()):
		return nil, status.Error(codes.FailedPrecondition, integrity.ErrDiverged.Error())
	case err != nil:
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &holdfastpb.RepairResponse{Header: c.host.CurrentHeader(), Nanoseconds: int64(time.Since(begun))}, nil
}
