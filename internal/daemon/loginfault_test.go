package daemon_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/membertest"
)

// clientv3 logs in before each stream. These tests hold that logins and tokens cost no stream when one member fails.

// A client with a healthy endpoint logs in within 3 s, also just before and long after a member notices its fault.
func TestLoginsBesideUnhealthyMember(t *testing.T) {
	for _, fault := range []string{"a follower's log stalls", "a follower is cut off"} {
		membertest.RunVirtual(t, fault, func(t *testing.T) {
			c := startFaultyCluster(t)
			user := enableUser(c.Cluster, t)
			client := connectAs(t, user, c.Members...)
			time.Sleep(time.Second)
			lastingFaults[fault](c)
			c.Put(connectAs(t, user, c.leader), "busy", "") // the follower is behind, and has not noticed that yet
			for began := time.Now(); time.Since(began) < 8*time.Second; time.Sleep(300 * time.Millisecond) {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				if _, err := client.Authenticate(ctx, user.Username, user.Password); err != nil {
					t.Errorf("%v into the fault: %v", time.Since(began), err)
				}
				cancel()
			}
		})
	}
}

// The watch of a client with one endpoint and a password goes on after its member was cut off.
func TestWatchWithOneEndpointAndPassword(t *testing.T) {
	// In the longer fault, the login uses up its attempts.
	for _, lasts := range []time.Duration{15 * time.Second, 90 * time.Second} {
		membertest.RunVirtual(t, fmt.Sprint(lasts), func(t *testing.T) {
			c := startFaultyCluster(t)
			user := enableUser(c.Cluster, t)
			writer := connectAs(t, user, c.leader)
			ctx, cancel := context.WithTimeout(t.Context(), lasts+10*time.Second)
			defer cancel()
			events := connectAs(t, user, c.follower).Watch(ctx, "key")
			c.Put(writer, "key", "before")
			<-events
			c.Isolate(c.follower)
			time.Sleep(lasts)
			c.Put(writer, "key", "after")
			c.heal()
			if r := <-events; len(r.Events) != 1 {
				t.Errorf("the watch has ended: %v", r.Err())
			}
		})
	}
}

// A token that is used only for keep-alives at a stalled member is still valid when that member has caught up.
func TestTokenOutlastsStalledMember(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := startFaultyCluster(t, "--auth-token-ttl=12")
		client := connectAs(t, enableUser(c.Cluster, t), c.follower)
		ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
		defer stop()
		var holder sync.WaitGroup
		holder.Go(func() { awaitEachResponse(ctx, t, clientv3.RetryLeaseClient(client)) })
		time.Sleep(time.Second)
		c.follower.StallDisk()
		time.Sleep(25 * time.Second)
		c.heal()
		holder.Wait()
	})
}
