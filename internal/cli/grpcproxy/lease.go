package grpcproxy

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// leaseServer serves leases if keys have a namespace. It lists only the keys in the namespace.
type leaseServer struct {
	pb.UnimplementedLeaseServer
	p *Proxy
}

// LeaseTimeToLive returns only the lease's keys in the namespace, without the prefix.
func (s *leaseServer) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	response, err := pb.NewLeaseClient(s.p.client.ActiveConnection()).LeaseTimeToLive(outgoing(ctx), r)
	if err != nil {
		return nil, err
	}
	var keys [][]byte
	for _, key := range response.Keys {
		if name, ok := strings.CutPrefix(string(key), s.p.o.Namespace); ok {
			keys = append(keys, []byte(name))
		}
	}
	response.Keys = keys
	return response, nil
}
