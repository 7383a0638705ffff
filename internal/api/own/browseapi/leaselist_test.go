package browseapi_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/own/browseapi"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/seed"
)

// The pages of Browse.Leases together hold each matching lease once, in order, and nothing about keys that the caller may not read.
func TestLeaseList(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "jobs/", "jobs0"))
	type granted struct {
		id, ttl int64
		keys    []string
	}
	seed := seed.Of(t)
	random := rand.New(rand.NewPCG(seed, 0))
	var ledger []granted // by deadline
	for i := range 30 {
		l := granted{id: 1 + random.Int64N(1<<40)<<random.IntN(20), ttl: int64(1000 * (i + 1))}
		if _, err := pb.NewLeaseClient(w.conn).LeaseGrant(w.as("root"), &pb.LeaseGrantRequest{ID: l.id, TTL: l.ttl}); err != nil {
			t.Fatal(err)
		}
		for k := range []int{0, 1, 1, 2, 9}[random.IntN(5)] {
			key := fmt.Sprintf("%s/%s-%d-%d", []string{"jobs", "secret"}[random.IntN(2)], []string{"Web", "mail"}[random.IntN(2)], i, k)
			if _, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte(key), Lease: l.id}); err != nil {
				t.Fatal(err)
			}
			l.keys = append(l.keys, key)
		}
		slices.Sort(l.keys)
		ledger = append(ledger, l)
	}
	browse := holdfastpb.NewBrowseClient(w.conn)
	for user, prefix := range map[string]string{"root": "", "alice": "jobs/", "bob": "none"} {
		for _, text := range []string{"", "wEB", "secret", "-8", "00a", fmt.Sprintf("%016X", ledger[7].id), "nowhere"} {
			order := holdfastpb.LeasesRequest_Order(random.IntN(3))
			sorted := slices.Clone(ledger)
			switch order {
			case holdfastpb.LeasesRequest_ID:
				slices.SortFunc(sorted, func(a, b granted) int { return cmp.Compare(a.id, b.id) })
			case holdfastpb.LeasesRequest_EXPIRES_LAST:
				slices.Reverse(sorted)
			}
			has := func(s string) bool { return strings.Contains(strings.ToLower(s), strings.ToLower(text)) }
			var want, got []string
			for _, l := range sorted {
				var hits, rest []string
				for _, key := range l.keys {
					if strings.HasPrefix(key, prefix) && has(key) {
						hits = append(hits, key)
					} else if strings.HasPrefix(key, prefix) {
						rest = append(rest, key)
					}
				}
				if keys := append(hits, rest...); len(hits) > 0 || (len(keys) > 0 || user == "root") && has(fmt.Sprintf("%016x", l.id)) {
					shown := keys[:min(len(keys), browseapi.MaxLeaseKeys)]
					want = append(want, fmt.Sprintf("%x %d %d %s", l.id, l.ttl, len(keys), shown))
				}
			}
			for offset := 0; offset <= len(want)+7; offset += 7 {
				r, err := browse.Leases(w.as(user), &holdfastpb.LeasesRequest{Text: text, Order: order, Offset: int64(offset), Limit: 7})
				if err != nil || r.All != int64(len(want)) {
					t.Fatalf("seed %d, %s, %q: %d leases, want %d; %v", seed, user, text, r.GetAll(), len(want), err)
				}
				for _, l := range r.Leases {
					got = append(got, fmt.Sprintf("%x %d %d %s", l.Id, l.Ttl, l.AllKeys, l.Keys))
					if l.Seconds > l.Ttl || l.Seconds < l.Ttl-600 {
						t.Errorf("lease %x has %d of %d seconds left", l.Id, l.Seconds, l.Ttl)
					}
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("seed %d, %s, %q, %v:\n got %q\nwant %q", seed, user, text, order, got, want)
			}
		}
	}
	tooLong := strings.Repeat("x", browseapi.MaxLeaseSearch+1)
	for _, bad := range []*holdfastpb.LeasesRequest{{Offset: -1}, {Limit: 1001}, {Order: 9}, {Text: tooLong}} {
		if _, err := browse.Leases(w.as("root"), bad); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%.60v: %v", bad, err)
		}
	}
}
