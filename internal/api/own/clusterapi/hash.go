package clusterapi

import (
	"context"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
)

// Hash serves Cluster.Hash: the hash of the keys at r.Revision as an etcd compacted at r.Compacted would compute it, so
// that the two can be compared.
func (c *Service) Hash(ctx context.Context, r *holdfastpb.HashRequest) (*holdfastpb.HashResponse, error) {
	h, err := c.host.Node.KV().EtcdHash(ctx, max(ident.Revision(r.Revision), 0), ident.Revision(r.Compacted))
	if err != nil {
		return nil, c.host.ReadFailed(err)
	}
	return &holdfastpb.HashResponse{
		Header:    c.host.CurrentHeader(),
		Hash:      h.Hash,
		Revision:  int64(h.Revision),
		Compacted: int64(h.Compacted),
		Unordered: h.Unordered,
	}, nil
}
