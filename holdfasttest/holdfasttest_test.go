package holdfasttest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"

	"holdfast/holdfasttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func put(t testing.TB, m *holdfasttest.Member, value string) {
	t.Helper()
	if _, err := m.Client.Put(t.Context(), "key", value); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, m *holdfasttest.Member, value string, options ...clientv3.OpOption) {
	t.Helper()
	if r, err := m.Client.Get(t.Context(), "key", options...); err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != value {
		t.Fatalf("the read returns %.200v and %v, want %.20q", r, err, value)
	}
}

// A member follows its flags, and keeps its data and endpoint across a restart.
func TestMember(t *testing.T) {
	t.Parallel()
	m, large := holdfasttest.Start(t, "--max-request-bytes=1100000"), strings.Repeat("x", 1<<20)
	put(t, m, large)
	m.Restart()
	expect(t, m, large)
	if _, err := m.Client.Put(t.Context(), large[:100000], large); !errors.Is(err, rpctypes.ErrRequestTooLarge) {
		t.Errorf("a request above the limit ends with %v", err)
	}
}

// A member misses writes while it is isolated or stopped, and catches up afterwards.
func TestFaults(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t)
	m := c.Leader()
	put(t, m, "one")
	m.Isolate()
	put(t, c.Leader(), "two")
	expect(t, m, "one", clientv3.WithSerializable())
	m.Reconnect()
	expect(t, m, "two")
	m.Stop()
	put(t, c.Leader(), "three")
	m.Restart()
	expect(t, m, "three")
}

// BenchmarkStart measures a start, the first write and the clean-up. The target is 50 ms.
func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		t := new(fakeT)
		put(b, holdfasttest.Start(t), "value")
		t.end()
	}
}

// A test may remove a member, which then stops by itself.
func TestRemovedMember(t *testing.T) {
	t.Parallel()
	c := holdfasttest.StartCluster(t, "--strict-reconfig-check=false")
	leader, removed := c.Leader(), c.Members[0]
	if removed == leader {
		removed = c.Members[1]
	}
	r, err := removed.Client.Get(t.Context(), "key")
	if err == nil {
		_, err = leader.Client.MemberRemove(t.Context(), r.Header.MemberId)
	}
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err = removed.Client.Get(ctx, "key")
		cancel()
	}
	removed.Stop()
	put(t, leader, "value")
}
