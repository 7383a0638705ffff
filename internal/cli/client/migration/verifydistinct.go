package migration

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
)

// checkDistinct fails if both sides may reach one cluster, which is always equal to itself. The cluster id alone cannot
// tell, because all clusters with default settings share one. So the term and the members with their URLs count too.
func (v *verification) checkDistinct(ctx context.Context) error {
	var a, b clusterIdentity
	for i, identity := range []*clusterIdentity{&a, &b} {
		s := &v.sides[i]
		asked, cancel := context.WithTimeout(ctx, s.connector.Timeout)
		list, err := s.client.MemberList(asked, clientv3.WithSerializable())
		cancel()
		if err != nil {
			return s.wrapError("list the members", err)
		}
		identity.header = s.header
		if list.Header != nil { // a gRPC proxy lists itself, without a header
			identity.header, identity.members = list.Header, list.Members
		}
	}
	here, there := v.sides[0].client.Endpoints(), v.sides[1].client.Endpoints()
	shareEndpoint := slices.ContainsFunc(here, func(e string) bool { return slices.Contains(there, e) })
	sameIDAndTerm := a.header.ClusterId == b.header.ClusterId && a.header.RaftTerm == b.header.RaftTerm
	throughProxy := a.members == nil || b.members == nil
	sameMembers := !throughProxy && fmt.Sprint(a.members) == fmt.Sprint(b.members)
	mayShareMembers := throughProxy && a.mayHave(b.header.MemberId) && b.mayHave(a.header.MemberId)
	switch {
	case shareEndpoint, sameIDAndTerm && sameMembers:
		return cmdline.BadArguments("nothing was compared, because the endpoints %q and --against %q reach the same "+
			"cluster", here, there)
	case sameIDAndTerm && mayShareMembers:
		return cmdline.BadArguments("nothing was compared, because the endpoints %q and --against %q may reach the "+
			"same cluster through a proxy: give the members' own endpoints", here, there)
	}
	return nil
}

// clusterIdentity is what the answers at some endpoints tell about the cluster behind them.
type clusterIdentity struct {
	header  *etcdserverpb.ResponseHeader
	members []*etcdserverpb.Member // nil behind a gRPC proxy, which passes on only the headers of reads
}

// mayHave reports whether the cluster has a member, or hides its members.
func (c *clusterIdentity) mayHave(memberID uint64) bool {
	isIt := func(m *etcdserverpb.Member) bool { return m.ID == memberID }
	return c.members == nil || slices.ContainsFunc(c.members, isIt)
}
