package keyspace

import (
	"cmp"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// TestPagesOfVersions: from any place, also within a revision of many keys or outside the prefix, a page has exactly the
// next changes of a ledger.
func TestPagesOfVersions(t *testing.T) {
	client := servertest.Client(t, servertest.Start(t, "--unsafe-no-fsync").Endpoint())
	r, history := seed.Rand(t), historyOf(client)
	type place struct {
		revision int64
		key      string
	}
	keys := []string{"a", "b/", "b/1", "b/2", "b/3", "b/4", "b/5", "c"}
	var ledger []place // of the prefix b/, in the order of an answer
	for revision := int64(2); revision < 12; revision++ {
		puts, changes := []clientv3.Op{clientv3.OpPut("other", "v")}, []place{}
		for _, key := range keys {
			if r.IntN(3) == 0 {
				continue
			}
			if puts = append(puts, clientv3.OpPut(key, "v")); key[0] == 'b' {
				changes = append(changes, place{revision, key})
			}
		}
		if _, err := client.Txn(t.Context()).Then(puts...).Commit(); err != nil {
			t.Fatal(err)
		}
		ledger = append(changes, ledger...)
	}
	for range 300 {
		from, limit := place{r.Int64N(14), append(keys, "")[r.IntN(len(keys)+1)]}, 1+r.IntN(7)
		rest := slices.DeleteFunc(slices.Clone(ledger), func(p place) bool {
			passedKey := p.revision == from.revision && p.key <= cmp.Or(from.key, "z")
			return from.revision != 0 && (p.revision > from.revision || passedKey)
		})
		var got []place
		more := false
		err := history.Versions(t.Context(), &holdfastpb.VersionsRequest{Key: []byte("b/"), RangeEnd: []byte("b0"),
			Limit: int64(limit), Revision: from.revision, After: []byte(from.key)},
			func(part *holdfastpb.VersionsResponse) error {
				for _, v := range part.Versions {
					got = append(got, place{v.Revision, string(v.Key)})
				}
				more = part.More
				return nil
			})
		if want := rest[:min(limit, len(rest))]; err != nil || !slices.Equal(got, want) || more != (len(rest) > limit) {
			t.Fatalf("after %v: got %v, more is %t, want %v of %d: %v", from, got, more, want, len(rest), err)
		}
	}
}
