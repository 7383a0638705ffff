package stored

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/servertest"
)

// compactedAt is the revision at which each fixture is compacted.
const compactedAt = 10

// must returns a function that fails the test if a call has failed, and otherwise returns its result.
func must[T any](result T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
}

// readLedger returns all that clients have stored, as lines of text. The fixtures have its output, so its format must
// not change.
func readLedger(t *testing.T, c *clientv3.Client) string {
	return readState(t, c) + heading + readHistory(t, c)
}

// heading separates the two parts of a ledger.
const heading = "\nhistory\n"

// readState returns the keys, leases, users and roles.
func readState(t *testing.T, c *clientv3.Client) string {
	t.Helper()
	ctx := servertest.Within(t)
	var b strings.Builder
	now := must(c.Get(ctx, "", clientv3.WithPrefix()))(t)
	fmt.Fprintln(&b, "revision", now.Header.Revision)
	for _, kv := range now.Kvs {
		fmt.Fprintln(&b, "key", describe(kv))
	}
	var leases []string
	for _, l := range must(c.Leases(ctx))(t).Leases {
		r := must(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))(t)
		slices.SortFunc(r.Keys, slices.Compare)
		leases = append(leases, fmt.Sprintf("lease %x ttl=%d keys=%q\n", l.ID, r.GrantedTTL, r.Keys))
	}
	slices.Sort(leases)
	b.WriteString(strings.Join(leases, ""))

	fmt.Fprintln(&b, "authentication", must(c.AuthStatus(ctx))(t).Enabled)
	for _, name := range must(c.UserList(ctx))(t).Users {
		fmt.Fprintln(&b, "user", name, must(c.UserGet(ctx, name))(t).Roles)
	}
	for _, name := range must(c.RoleList(ctx))(t).Roles {
		fmt.Fprintln(&b, "role", name)
		for _, p := range must(c.RoleGet(ctx, name))(t).Perm {
			fmt.Fprintf(&b, "role %s may %v %q %q\n", name, p.PermType, p.Key, p.RangeEnd)
		}
	}
	return b.String()
}

// readHistory returns the keys at the oldest revision, and all changes since.
func readHistory(t *testing.T, c *clientv3.Client) string {
	t.Helper()
	ctx, cancel := context.WithCancel(servertest.Within(t))
	defer cancel()
	var b strings.Builder
	latest := servertest.Revision(t, c)
	for _, kv := range must(c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(compactedAt)))(t).Kvs {
		fmt.Fprintln(&b, "oldest", describe(kv))
	}
	_, err := c.Get(ctx, "any", clientv3.WithRev(compactedAt-1))
	fmt.Fprintln(&b, "before that:", err)

	changes := c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(compactedAt+1))
	for seen := int64(0); seen < latest; {
		r, open := <-changes
		if !open || r.Err() != nil {
			t.Fatalf("the history ends at revision %d of %d: %v", seen, latest, r.Err())
		}
		for _, e := range r.Events {
			fmt.Fprintln(&b, e.Type, describe(e.Kv))
			seen = e.Kv.ModRevision
		}
	}
	return b.String()
}

func describe(kv *mvccpb.KeyValue) string {
	hash := sha256.Sum256(kv.Value)
	return fmt.Sprintf("%q created=%d changed=%d version=%d lease=%x bytes=%d sha256=%x",
		kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, len(kv.Value), hash[:8])
}

// compare fails the test at the first line in which what a member serves differs from a ledger.
func compare(t *testing.T, what, served, ledger string) {
	t.Helper()
	got, want := strings.Split(served+"the end", "\n"), strings.Split(ledger+"the end", "\n")
	for i := range min(len(want), len(got)) {
		if got[i] != want[i] {
			t.Fatalf("%s differs from line %d of the ledger:\n got: %s\nwant: %s", what, i+1, got[i], want[i])
		}
	}
}
