package server

import (
	"context"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
)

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
