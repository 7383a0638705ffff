package tenantapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

func (w *world) leasesOf(client *clientv3.Client) (ids []clientv3.LeaseID) {
	w.t.Helper()
	r, err := client.Leases(w.ctx)
	w.must(r, err)
	for _, l := range r.Leases {
		ids = append(ids, l.ID)
	}
	return ids
}

// contend calls Lock or Campaign, whose requests begin with the same fields.
func (w *world) contend(client *clientv3.Client, method, name string, id clientv3.LeaseID) error {
	fields := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), name)
	fields = protowire.AppendVarint(protowire.AppendTag(fields, 2, protowire.VarintType), uint64(id))
	request := new(emptypb.Empty)
	request.ProtoReflect().SetUnknown(fields)
	return client.ActiveConnection().Invoke(w.ctx, method, request, new(emptypb.Empty))
}

// uses returns every way in which a user with the prefix /name/ can use a lease. The revocation comes last.
func (w *world) uses(c *clientv3.Client, name string, id clientv3.LeaseID) []func() error {
	key, leased := "/"+name+"/k", clientv3.WithLease(id)
	nested := clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(key, "", leased)}, nil)
	return []func() error{
		func() error { return errorOf(c.KeepAliveOnce(w.ctx, id)) },
		func() error { return errorOf(c.TimeToLive(w.ctx, id)) },
		func() error { return errorOf(c.TimeToLive(w.ctx, id, clientv3.WithAttachedKeys())) },
		func() error { return w.put(c, key, 1, leased) },
		func() error { return errorOf(c.Txn(w.ctx).Then(nested).Commit()) },
		func() error { return w.contend(c, "/v3lockpb.Lock/Lock", key+"/lock", id) },
		func() error { return w.contend(c, "/v3electionpb.Election/Campaign", key+"/election", id) },
		func() error { return errorOf(c.Revoke(w.ctx, id)) },
	}
}

// Only the owner and root may use a tenant's lease, also at a member that has not applied its grant (auth.A10).
// Anybody may use an empty lease without an owner.
func TestUsesOfLeases(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.add("ann", nil)
		w.add("bob", nil)
		w.addUser("plain")
		leader := w.Leader()
		follower := w.Others(leader)[0]
		granting := map[string]*clientv3.Client{"ann": w.login("ann", leader), "plain": w.login("plain", leader)}
		w.Net.Delay(leader.Host, follower.Host, 50*time.Millisecond)
		for _, user := range []string{"ann", "bob", "plain", "root"} {
			client := w.login(user, follower)
			for granter, grantingClient := range granting {
				wantDenial := granter == "ann" && (user == "bob" || user == "plain")
				for i := range w.uses(client, user, 0) {
					id := w.grant(grantingClient, 600)
					err := w.uses(client, user, id)[i]()
					if denied := strings.Contains(fmt.Sprint(err), "permission denied"); denied != wantDenial {
						t.Errorf("use %d of a lease of %s by %s: %v", i, granter, user, err)
					} else if !denied {
						w.must(nil, err)
						w.must(client.Delete(w.ctx, "/"+user+"/", clientv3.WithPrefix()))
					}
				}
			}
		}
	})
}

// A member that has not applied a grant yet does not renew the lease for another user. The stream is open before the
// grant, because clientv3 logs in for each stream, which lets the member catch up.
func TestRenewalAtLaggingMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.add("ann", nil)
		w.add("bob", nil)
		leader := w.Leader()
		follower := w.Others(leader)[0]
		ann := w.login("ann", leader)
		stream, err := pb.NewLeaseClient(w.login("bob", follower).ActiveConnection()).LeaseKeepAlive(w.ctx)
		w.must(stream, err)
		w.Net.Delay(leader.Host, follower.Host, 50*time.Millisecond)
		w.must(nil, stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(w.grant(ann, 600))}))
		w.wantStatus(errorOf(stream.Recv()), codes.PermissionDenied, "")
	})
}

// A tenant lists its own leases, whatever keys the others have. Root sees all, with their owners.
func TestListsOfLeases(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		w := newWorld(t, 1)
		ann, bob, plain := w.add("ann", nil), w.add("bob", nil), w.addUser("plain")
		empty, withKey, ofBob := w.grant(ann, 100), w.grant(ann, 200), w.grant(bob, 300)
		w.must(nil, w.put(ann, "/ann/k", 1, clientv3.WithLease(withKey)))
		w.must(w.root.UserGrantRole(w.ctx, "plain", "ann")) // the right to read her keys does not show her leases
		ofPlain := w.grant(plain, 400)
		w.must(nil, w.put(plain, "/plain/k", 1, clientv3.WithLease(ofPlain)))
		ofRoot := w.grant(w.root, 450) // without keys
		ofRootForBob := w.grant(w.root, 460)
		w.must(nil, w.put(w.root, "/bob/k", 1, clientv3.WithLease(ofRootForBob)))
		w.must(w.root.UserGrantRole(w.ctx, "plain", "bob"))
		owners := map[clientv3.LeaseID]string{empty: "ann", withKey: "ann", ofBob: "bob"}
		for client, want := range map[*clientv3.Client][]clientv3.LeaseID{
			ann: {empty, withKey}, bob: {ofBob, ofRootForBob}, plain: {ofPlain, ofRootForBob},
			w.root: {empty, withKey, ofBob, ofPlain, ofRoot, ofRootForBob},
		} {
			r, err := holdfastpb.NewBrowseClient(client.ActiveConnection()).Leases(w.ctx, &holdfastpb.LeasesRequest{})
			w.must(r, err)
			var browsed []clientv3.LeaseID
			for _, l := range r.Leases {
				if browsed = append(browsed, clientv3.LeaseID(l.Id)); l.Owner != owners[clientv3.LeaseID(l.Id)] {
					t.Errorf("%s sees %v", client.Username, l)
				}
			}
			listed := w.leasesOf(client)
			if client == plain { // as in etcd, it also lists leases without keys
				listed = slices.Delete(listed, slices.Index(listed, ofRoot), slices.Index(listed, ofRoot)+1)
			}
			if !slices.Equal(listed, want) || !slices.Equal(browsed, want) {
				t.Errorf("%s lists %v and browses %v, want %v", client.Username, listed, browsed, want)
			}
		}
		// For a user who is no tenant, etcd's rule stays.
		w.must(nil, w.put(w.root, "/other", 1, clientv3.WithLease(w.grant(w.root, 500))))
		if _, err := plain.Leases(w.ctx); !strings.Contains(fmt.Sprint(err), "permission denied") {
			t.Errorf("a list with a forbidden key: %v", err)
		}
	})
}
