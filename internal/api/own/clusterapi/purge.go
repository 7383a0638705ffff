package clusterapi

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/storage/store"
)

// Purge serves Cluster.Purge: it removes compacted values from this member's files. The response names what may still
// hold such values (Holders), and lists the members, since each has its own files.
func (c *Service) Purge(ctx context.Context, r *holdfastpb.PurgeRequest) (*holdfastpb.PurgeResponse, error) {
	if c.o.Purge == nil {
		return nil, status.Error(codes.Unimplemented, "this server has no files to purge")
	}
	c.host.AuditOperation(ctx, "Purge", "")
	purged, holders, err := c.o.Purge(ctx)
	switch {
	case errors.Is(err, store.ErrNoRoom):
		return nil, status.Error(codes.ResourceExhausted, err.Error())
	case err != nil && ctx.Err() != nil:
		return nil, status.Error(status.FromContextError(ctx.Err()).Code(), err.Error())
	case err != nil:
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	members, err := c.host.Node.Members(ctx, false)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	response := &holdfastpb.PurgeResponse{
		Header:      c.host.CurrentHeader(),
		Compacted:   int64(purged.Compacted),
		BytesBefore: purged.Before,
		BytesAfter:  purged.After,
		Holders:     holders,
	}
	for _, m := range members {
		response.Members = append(response.Members, &holdfastpb.Member{Id: uint64(m.ID), Name: m.Name})
	}
	return response, nil
}
