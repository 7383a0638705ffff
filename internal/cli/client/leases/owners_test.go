package leases

import (
	"math/rand/v2"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
)

// TestReadOwners: every lease that lasts is found, however many others end between the pages.
func TestReadOwners(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		var leases []*holdfastpb.LeaseSummary
		for id := range r.Int64N(5 * pageSize) {
			leases = append(leases, &holdfastpb.LeaseSummary{Id: id + 1, Owner: "alice"})
		}
		owners, err := readOwners(func(offset int64) (*holdfastpb.LeasesResponse, error) {
			share := r.Float64() / 2
			leases = slices.DeleteFunc(leases, func(*holdfastpb.LeaseSummary) bool { return r.Float64() < share })
			all := int64(len(leases))
			return &holdfastpb.LeasesResponse{All: all, Leases: leases[min(offset, all):min(offset+pageSize, all)]}, nil
		})
		for _, l := range leases {
			if err != nil || owners[clientv3.LeaseID(l.Id)] != "alice" {
				t.Fatalf("seed %d: the lease %d has no owner, %v", seed, l.Id, err)
			}
		}
	}
}
