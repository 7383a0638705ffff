package daemon_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// smallCluster is a cluster with a few hundred keys.
type smallCluster struct {
	night
	client *clientv3.Client
}

func startSmallCluster(t *testing.T, members int) *smallCluster {
	c := membertest.StartCluster(t, members, "--heartbeat-interval=100", "--election-timeout=1000")
	return &smallCluster{night{Cluster: c}, c.Client(c.Members...)}
}

func (s *smallCluster) fill(prefix string, keys int, lease clientv3.LeaseID) {
	var puts []clientv3.Op
	for i := range keys {
		puts = append(puts, clientv3.OpPut(fmt.Sprint(prefix, i), "", clientv3.WithLease(lease)))
	}
	s.must(s.client.Txn(s.T.Context()).Then(puts...).Commit())
}

func (s *smallCluster) drain(prefix string, keys int) {
	for i := range keys {
		s.must(s.client.Delete(s.T.Context(), fmt.Sprint(prefix, i)))
	}
}

// incidents returns the incidents so far, one on each line.
func (s *smallCluster) incidents() (lines string) {
	s.nextPeriod()
	browse := holdfastpb.NewBrowseClient(s.Client(s.Leader()).ActiveConnection())
	story, err := browse.Events(s.T.Context(), &holdfastpb.EventsRequest{Incidents: true})
	s.must(nil, err)
	for _, e := range story.Events {
		lines += e.Text + "\n"
	}
	return lines
}

// The work of an ordinary day causes no incident and no warning. The idle hours in between are left out.
func TestOrdinaryDay(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	membertest.Virtual(t, func(t *testing.T) {
		s, ctx := startSmallCluster(t, 3), t.Context()
		quiet := func(after string) {
			if lines, v := s.incidents(), verdictAt(s.Cluster, s.Leader()); lines != "" || v.Health != doctor.Healthy {
				t.Fatalf("after %s, the verdict is %+v, and the incidents are:\n%s", after, v, lines)
			}
		}
		var instances []clientv3.LeaseID
		for round := range 3 {
			s.fill("/registry/pods/", 100, 0)
			s.fill("/registry/events/", 120, grantLease(t, s.client, 15))
			quiet("scaling up")
			s.drain("/registry/pods/", 100)
			quiet("scaling down")

			for i := range 60 {
				instances = append(instances, grantLease(t, s.client, 3600))
				s.fill(fmt.Sprint("/services/api/", round, "-", i), 1, instances[len(instances)-1])
			}
			for ; len(instances) > 60; instances = instances[1:] {
				s.must(s.client.Revoke(ctx, instances[0]))
			}
			quiet("a deployment")

			s.fill("/queue/", 120, 0)
			s.drain("/queue/", 120)
			for range 20 {
				session, err := concurrency.NewSession(s.client)
				s.must(nil, err)
				s.must(nil, concurrency.NewMutex(session, "/locks/job").Lock(ctx))
				s.must(nil, session.Close())
			}
			backupOf(t, s.client)
			quiet("a queue, locks and a backup")

			for _, m := range s.Members {
				m.Stop()
				time.Sleep(2 * time.Second)
				s.Start(m)
				quiet("a restart")
			}
		}
	})
}

// A call is an incident if its ranges had at least 20 keys without leases.
func TestWhichCallsAreRangeDeletions(t *testing.T) {
	all := func(prefix string) clientv3.Op { return clientv3.OpDelete(prefix, clientv3.WithPrefix()) }
	txn := func(ops ...clientv3.Op) clientv3.Op { return clientv3.OpTxn(nil, ops, nil) }
	var singles []clientv3.Op
	for i := range 20 {
		singles = append(singles, clientv3.OpDelete(fmt.Sprint("/app/twenty/", i)))
	}
	for name, c := range map[string]struct {
		call clientv3.Op
		want string
	}{
		"few":     {all("/app/few/"), ""},
		"leases":  {all("/app/leased/"), ""},
		"singles": {txn(singles...), ""},
		"enough":  {all("/app/twenty/"), "20 keys were deleted at revision 5 through m1, in one DeleteRange of /app/twenty/*"},
		"mixed":   {all(""), "39 keys were deleted at revision 5 through m1, in one DeleteRange of /app/*"},
		"nested":  {txn(all("/app/few/"), txn(all("/app/twenty/0"))), "20 keys were deleted at revision 5 through m1, in one Txn of /app/*"},
	} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			s := startSmallCluster(t, 1)
			s.fill("/app/few/", 19, 0)
			s.fill("/app/twenty/", 20, 0)
			s.fill("/app/leased/", 60, grantLease(t, s.client, 600))
			s.must(s.client.Do(t.Context(), c.call))
			lines := s.incidents()
			if got, _, _ := strings.Cut(lines, " by a client"); got != c.want || strings.Count(lines, "\n") > 1 {
				t.Errorf("the incidents are %q, want %q", lines, c.want)
			}
		})
	}
}

// A client of the JSON API gives up while its deletion is being applied. The call is still an incident.
func TestAbandonedRangeDeletionIsRecorded(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.NewCluster(t, 1)
		var slow atomic.Bool
		c.Members[0].Options.Env.BeforeApply = func() {
			if slow.Load() {
				time.Sleep(time.Second)
			}
		}
		c.Start(c.Members...)
		s := &smallCluster{night{Cluster: c}, c.Client(c.Members...)}
		s.fill("/app/", 20, 0)
		slow.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		all := strings.NewReader(`{"key": "AA==", "range_end": "AA=="}`)
		request, err := http.NewRequestWithContext(ctx, http.MethodPost,
			"http://"+c.Members[0].ClientAddress+"/v3/kv/deleterange", all)
		s.must(nil, err)
		if response, err := membertest.HTTP(t, nil).Do(request); err == nil {
			t.Fatalf("the client has got an answer: %v", response.Body.Close())
		}
		slow.Store(false)
		if lines := s.incidents(); !strings.Contains(lines, "20 keys were deleted") {
			t.Errorf("the incidents are %q", lines)
		}
	})
}

// A follower that loses its leader and finds it again has seen no election. etcd's counter does count that.
func TestFlappingFollowerSeesNoElection(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		s := startSmallCluster(t, 3)
		leader := s.Leader()
		follower := s.Others(leader)[0]
		reports := func(line string) {
			if !strings.Contains(page(t, "http://"+follower.ClientAddress+"/metrics"), "\n"+line+"\n") {
				t.Errorf("the metrics lack %s", line)
			}
		}
		for range 2 {
			s.Isolate(follower)
			time.Sleep(3 * time.Second)
			s.Net.HealAll()
			time.Sleep(7 * time.Second)
		}
		reports("holdfast_recent_leader_changes 0")
		reports("etcd_server_leader_changes_seen_total 3")
		leader.Stop()
		s.Leader()
		reports("holdfast_recent_leader_changes 1")
	})
}
