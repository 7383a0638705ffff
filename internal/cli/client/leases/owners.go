package leases

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
)

// leaseOwners returns the owners of those leases that have one and that the caller may see. An etcd and an earlier
// release have none.
func leaseOwners(ctx context.Context, conn *grpc.ClientConn) (map[clientv3.LeaseID]string, error) {
	list, err := holdfastpb.NewTenantsClient(conn).List(ctx, &holdfastpb.TenantListRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	hasLeases := func(t *holdfastpb.Tenant) bool { return t.GetUsage().GetLeases() > 0 }
	if err != nil || !slices.ContainsFunc(list.Tenants, hasLeases) {
		return nil, err
	}
	return readOwners(func(offset int64) (*holdfastpb.LeasesResponse, error) {
		return holdfastpb.NewBrowseClient(conn).Leases(ctx,
			&holdfastpb.LeasesRequest{Order: holdfastpb.LeasesRequest_ID, Offset: offset, Limit: pageSize})
	})
}

const (
	pageSize    = 1000
	pageOverlap = 100
)

// readOwners reads all pages of the leases, in the order of their ids. Leases that end meanwhile move the others to
// earlier pages. So a page counts only if it overlaps what was read before, and no lease that lasts is missed.
func readOwners(read func(offset int64) (*holdfastpb.LeasesResponse, error)) (map[clientv3.LeaseID]string, error) {
	owners := map[clientv3.LeaseID]string{}
	var offset int64
	var highest uint64 // all leases up to this id were read
	for {
		page, err := read(offset)
		if err != nil {
			return nil, err
		}
		if offset > 0 && (len(page.Leases) == 0 || uint64(page.Leases[0].Id) > highest) {
			offset = max(offset-pageSize/2, 0)
			continue
		}
		for _, l := range page.Leases {
			if highest = max(highest, uint64(l.Id)); l.Owner != "" {
				owners[clientv3.LeaseID(l.Id)] = l.Owner
			}
		}
		if offset+pageSize >= page.All {
			return owners, nil
		}
		offset += pageSize - pageOverlap
	}
}
