package daemon_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/servertest"
)

// restartRefused starts a member with its current directory, and returns why it ends.
func (c *cluster) restartRefused(m *testMember) string {
	c.t.Helper()
	if err := c.try(m); err != nil {
		return err.Error()
	}
	select {
	case <-m.Done():
	case <-time.After(waitTimeout):
		c.t.Fatalf("%s runs, although it has lost its data", m.name)
	}
	err := m.Close()
	m.Member = nil
	if err == nil {
		c.t.Fatalf("%s ends without an error", m.name)
	}
	return err.Error()
}

// TestEmptiedMemberIsRefused checks the first member of a cluster after its directory has been
// emptied. The members that have joined it must refuse it, although its own flags do not name them
// and all of them have been restarted since. It can come back after it has been removed and added
// again.
func TestEmptiedMemberIsRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	c := newCluster(t, 1)
	a := c.list[0]
	c.start(a)
	c.put(c.to(a), "before", "x")
	for _, name := range []string{"m2", "m3"} {
		m := c.add(name)
		c.configure(m, initial(c.list...), "--initial-cluster-state=existing")
		c.eventually("add a member", func(ctx context.Context) error {
			_, err := c.to(a).MemberAdd(ctx, []string{"http://" + m.peer})
			return err
		})
		c.start(m)
	}
	rest := c.others(a)
	id := daemon.ID(a.Member)
	c.stop(a)
	for _, m := range rest {
		c.stop(m)
	}
	c.start(rest...)

	a.fs = vfs.NewMem()
	for _, start := range []string{"first", "second"} {
		if why := c.restartRefused(a); !strings.Contains(why, "has run before with another data directory") || !strings.Contains(why, "holdfast member remove") {
			t.Errorf("the %s start ends with: %s", start, why)
		}
	}
	client := c.to(rest...)
	c.mustRead(client, "before", "x")

	c.eventually("remove the member", func(ctx context.Context) error { return servertest.RemoveMember(ctx, client, id) })
	c.eventually("add it anew", func(ctx context.Context) error {
		_, err := client.MemberAdd(ctx, []string{"http://" + a.peer})
		return err
	})
	a.fs = vfs.NewMem()
	c.configure(a, initial(c.list...), "--initial-cluster-state=existing")
	c.start(a)
	c.mustRead(c.to(a), "before", "x")
}

// TestMemberThatNobodyCanDial checks a member with an advertised peer URL that accepts connections
// but never answers. It must still find its leader, and receive the whole store and all later
// writes.
func TestMemberThatNobodyCanDial(t *testing.T) {
	c := newCluster(t, 3)
	deaf, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer deaf.Close()
	hidden, rest := c.list[0], c.list[1:]
	advertised := *hidden
	advertised.peer = deaf.Addr().String()
	list := initial(&advertised, rest[0], rest[1])
	for _, m := range rest {
		c.configure(m, list)
	}
	c.configure(hidden, list, "--initial-advertise-peer-urls=http://"+advertised.peer)
	c.start(rest...)
	client := c.to(rest...)
	c.put(client, "before", "x")
	c.fill(client, 200)
	c.start(hidden)
	c.mustRead(c.to(hidden), "before", "x")
	c.put(c.to(hidden), "through it", "y")
	c.mustRead(client, "through it", "y")
	// With one of three members down, its vote is needed.
	rest[0].kill()
	c.put(c.to(hidden, rest[1]), "two of three", "z")
}

// TestEmptiedMajorityWithInitialCluster shows how far etcd's flags protect a cluster of three whose majority is emptied.
// A majority may found a cluster, so two that have never heard from the survivor serve an empty store until it is back.
// Two that it has refused once do not.
func TestEmptiedMajorityWithInitialCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	t.Parallel()
	for _, refusedBefore := range []bool{true, false} {
		c := newCluster(t, 3)
		c.start(c.list...)
		survivor, emptied := c.list[2], c.list[:2]
		c.put(c.to(survivor), "before", "x")
		servertest.WaitFor(t, "the survivor to meet both others", func() bool {
			return strings.Count(servertest.Page(t, t.Context(), "http://"+survivor.peer+"/members"), `"hasRun":true`) == 2
		})
		for _, m := range emptied {
			c.stop(m)
			m.fs = vfs.NewMem()
			if refusedBefore {
				if why := c.restartRefused(m); !strings.Contains(why, "has run before") {
					t.Fatalf("beside the survivor, %s ends with: %s", m.name, why)
				}
			}
		}
		survivor.kill()
		if refusedBefore {
			for _, m := range emptied {
				if err := c.try(m); err == nil || !strings.Contains(err.Error(), "at an earlier start") || !strings.Contains(err.Error(), "data/WITNESS") {
					t.Fatalf("while the survivor is down, %s starts with: %v", m.name, err)
				}
			}
			continue
		}
		c.start(emptied...)
		if r, err := c.to(emptied...).Get(servertest.Within(t), "before", clientv3.WithSerializable()); err != nil || r.Count != 0 {
			t.Fatalf("the manual says that this gives an empty store, but: %v, %v", r, err)
		}
		ended := make(chan error, 1)
		go func() { ended <- c.try(survivor) }()
		for _, m := range emptied {
			servertest.WaitFor(t, m.name+" to end when the survivor is back", func() bool { return m.Err() != nil })
		}
		if err := <-ended; err != nil {
			t.Errorf("the survivor: %v", err)
		}
	}
}
