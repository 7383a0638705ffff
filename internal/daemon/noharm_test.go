package daemon_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
)

// These tests hold that clients survive the faults that they survive with etcd.

// followerFaults runs a test with each fault of a follower. endure returns when the fault has lasted and ended.
func followerFaults(t *testing.T, test func(t *testing.T, c *faultyCluster, endure func(time.Duration))) {
	for _, name := range []string{"a follower's log stalls", "a follower is cut off"} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := startFaultyCluster(t)
			test(t, c, func(d time.Duration) { c.endure(name, d) })
		})
	}
}

func (c *faultyCluster) endure(fault string, d time.Duration) {
	lastingFaults[fault](c)
	c.Put(c.Client(c.leader), "busy", "") // only a write shows a stall
	time.Sleep(d)
	c.heal()
}

// compact makes a few revisions, and compacts all history.
func (c *faultyCluster) compact(t *testing.T) {
	client := c.Client(c.leader)
	c.Put(client, "other", "")
	r, err := client.Put(t.Context(), "other", "")
	if err == nil {
		_, err = client.Compact(t.Context(), r.Header.Revision)
	}
	if err != nil {
		t.Error(err)
	}
	time.Sleep(time.Second)
}

// unknownClient returns a connection that repeats nothing.
func unknownClient(t *testing.T, m *membertest.Member) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+m.ClientAddress, grpc.WithTransportCredentials(insecure.NewCredentials()), membertest.DialOption(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// A client with one endpoint, as kubeadm sets up an apiserver, only waits. It neither spins nor uses up its attempts.
func TestOneEndpointWaits(t *testing.T) {
	followerFaults(t, func(t *testing.T, c *faultyCluster, endure func(time.Duration)) {
		client := c.Client(c.follower)
		var calls sync.WaitGroup
		for _, lasts := range []time.Duration{2500 * time.Millisecond, 2500 * time.Millisecond, 20 * time.Second} {
			limited, cancel := context.WithTimeout(t.Context(), time.Minute)
			for _, ctx := range []context.Context{t.Context(), limited} {
				calls.Go(func() {
					time.Sleep(2 * time.Second)
					if _, err := client.Put(ctx, "key", "value"); err != nil {
						t.Errorf("a put in a fault of %v: %v", lasts, err)
					}
				})
			}
			endure(lasts)
			healed := time.Now()
			if calls.Wait(); lasts < 3*time.Second && time.Since(healed) > 900*time.Millisecond {
				t.Errorf("the puts end %v after the fault", time.Since(healed))
			}
			cancel()
		}
	})
}

// The calls of an unknown client wait through a short fault, and its streams go on.
func TestUnknownClientInShortFault(t *testing.T) {
	followerFaults(t, func(t *testing.T, c *faultyCluster, endure func(time.Duration)) {
		conn := unknownClient(t, c.follower)
		watch, err := pb.NewWatchClient(conn).Watch(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_ = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("key")}}})
		_, _ = watch.Recv() // the next one has the error
		var fault sync.WaitGroup
		fault.Go(func() { renewOnOneStream(t, conn, 5) })
		time.Sleep(time.Second)
		fault.Go(func() { endure(2500 * time.Millisecond) })
		defer fault.Wait()
		time.Sleep(2 * time.Second)
		if _, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("key")}); err != nil {
			t.Fatal(err)
		}
		if r, err := watch.Recv(); len(r.GetEvents()) != 1 {
			t.Errorf("the watch gets %v, %v", r, err)
		}
	})
}

// renewOnOneStream grants a lease of 5 s, and renews it a second after each response.
func renewOnOneStream(t *testing.T, conn *grpc.ClientConn, times int) {
	lease, _ := pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 5})
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(t.Context())
	for n := 0; n < times && err == nil; n++ {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.GetID()}) // Recv has the error
		if r, failure := stream.Recv(); r.GetTTL() <= 0 {
			err = fmt.Errorf("renewal %d: %v, %w", n, r, failure)
		}
		time.Sleep(time.Second)
	}
	if err != nil {
		t.Error(err)
	}
}

// A member that gets no entries renews the leases of clients that have no other endpoint.
func TestLeasesOutlastStall(t *testing.T) {
	for name, fault := range map[string]func(*faultyCluster){
		"disk": lastingFaults["a follower's log stalls"],
		"MTU": func(c *faultyCluster) {
			for _, m := range c.Others(c.follower) {
				c.Net.LoseLarge(m.Host, c.follower.Host, 1400)
				c.Net.LoseLarge(c.follower.Host, m.Host, 1400)
			}
		},
	} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := startFaultyCluster(t)
			ctx, stop := context.WithCancel(t.Context())
			a := &application{seed: seed.Rand(t).Uint64()}
			client, conn := c.Client(c.follower), unknownClient(t, c.follower)
			var leases sync.WaitGroup
			leases.Go(func() { renewOnOneStream(t, conn, 16) })
			leases.Go(func() { a.keepLease(ctx, client, 0) })
			time.Sleep(time.Second)
			fault(c)
			c.Put(c.Client(c.leader), "large", strings.Repeat("x", 4000))
			time.Sleep(15 * time.Second)
			stop()
			if leases.Wait(); len(a.mu.ended) > 0 {
				t.Error("clientv3 has lost its lease")
			}
		})
		membertest.RunVirtual(t, name+" with a password", func(t *testing.T) {
			c := startFaultyCluster(t)
			root := c.enableRoot(t)
			connect := func(m *membertest.Member) *clientv3.Client {
				root.Endpoints = membertest.Endpoints(m)
				client, err := membertest.Connect(t, root)
				if err != nil {
					t.Fatal(err)
				}
				return client
			}
			a, writer := &application{seed: seed.Rand(t).Uint64()}, connect(c.leader)
			ctx, stop := context.WithTimeout(t.Context(), 15*time.Second)
			defer stop()
			time.AfterFunc(2*time.Second, func() {
				fault(c)
				c.Put(writer, "large", strings.Repeat("x", 4000))
			})
			if a.keepLease(ctx, connect(c.follower), 0); len(a.mu.ended) > 0 {
				t.Error("clientv3 has lost its lease")
			}
		})
	}
}

// A watch of a quiet key is not cancelled as compacted, and gets a progress notification only if it has asked for them.
// The second compaction happens while its only member is unhealthy.
func TestQuietWatchesSurvive(t *testing.T) {
	followerFaults(t, func(t *testing.T, c *faultyCluster, endure func(time.Duration)) {
		old := c.Client(c.follower).Watch(t.Context(), "quiet")
		notified := c.Client(c.follower).Watch(t.Context(), "quiet", clientv3.WithProgressNotify())
		c.compact(t)
		recent := c.Client(c.follower).Watch(t.Context(), "quiet")
		time.AfterFunc(3*time.Second, func() { c.compact(t) })
		endure(5 * time.Second)
		c.Put(c.Client(c.leader), "quiet", "changed")
		if r := <-notified; !r.IsProgressNotify() {
			t.Fatalf("instead of the last progress notification: %+v", r)
		}
		for i, watch := range []clientv3.WatchChan{old, notified, recent} {
			r := <-watch
			// A watch that has asked for notifications may get more of them, but none may pass the change.
			var promised int64
			for ; watch == notified && r.IsProgressNotify(); r = <-watch {
				promised = max(promised, r.Header.Revision)
			}
			if len(r.Events) != 1 || r.Events[0].Kv.ModRevision <= promised {
				t.Errorf("watch %d gets %+v after the progress to revision %d", i, r, promised)
			}
		}
	})
}

// A quiet watch stays through a short fault, so a compaction that its member has not heard of does not cancel it.
func TestQuietWatchMissesNoCompaction(t *testing.T) {
	followerFaults(t, func(t *testing.T, c *faultyCluster, endure func(time.Duration)) {
		client := c.Client(c.follower)
		watch := client.Watch(t.Context(), "quiet")
		c.Put(client, "other", "")
		client.SetEndpoints(c.follower.ClientAddress, c.leader.ClientAddress)
		time.AfterFunc(300*time.Millisecond, func() { c.compact(t) })
		endure(2500 * time.Millisecond)
		c.Put(c.Client(c.leader), "quiet", "changed")
		if r := <-watch; len(r.Events) != 1 {
			t.Errorf("the watch gets %+v", r)
		}
	})
}

// A member that catches up sends large watch responses. Each is one chunk, because etcd3gw decodes chunks by themselves.
func TestJSONWatchChunks(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1)
		m := c.Members[0]
		c.Put(c.Client(m), "a", strings.Repeat("x", 5000))
		conn, err := membertest.Dialer(t)(t.Context(), "tcp", m.ClientAddress)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		const body = `{"create_request":{"key":"YQ==","start_revision":1}}`
		_, _ = fmt.Fprintf(conn, "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		if raw, _ := io.ReadAll(conn); !strings.HasSuffix(string(raw), "]}}\n\r\n") {
			t.Errorf("the response ends with %q", raw[max(0, len(raw)-30):])
		}
	})
}

// With two endpoints, clientv3 logs in at the healthy member and then opens its stream at the other, which does not
// know the new token. The watch must survive that.
func TestWatchWithTwoEndpointsAndPassword(t *testing.T) {
	for _, fault := range []string{"a follower is cut off", "a follower's log stalls"} {
		membertest.RunVirtual(t, fault, func(t *testing.T) {
			c := startFaultyCluster(t)
			root := c.enableRoot(t)
			root.Endpoints = membertest.Endpoints(c.follower)
			watcher, err := membertest.Connect(t, root)
			root.Endpoints = membertest.Endpoints(c.leader)
			writer, writerErr := membertest.Connect(t, root)
			if err != nil || writerErr != nil {
				t.Fatal(err, writerErr)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			events := watcher.Watch(ctx, "key")
			watcher.SetEndpoints(membertest.Endpoints(c.follower, c.leader)...)
			time.Sleep(time.Second)
			lastingFaults[fault](c)
			c.Put(writer, "other", "value")
			time.Sleep(8 * time.Second)
			c.Net.HealAll()
			c.follower.ResumeDisk()
			c.Put(writer, "key", "value")
			if r := <-events; len(r.Events) != 1 {
				t.Errorf("the watch has ended: %v", r.Err())
			}
		})
	}
}
