package daemon_test

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// smallStore is a cluster with 60 keys that can be lost, and with one program that does routine work.
type smallStore struct {
	*night
	client  *clientv3.Client
	routine string
	steps   int
}

// work does the routine for some seconds.
func (s *smallStore) work(seconds int) {
	ctx := s.T.Context()
	for range seconds {
		s.steps++
		key := map[string]string{"lock": "/lock/x", "near lock": "/app/lock",
			"many locks": fmt.Sprint("job-", s.steps, "/x")}[s.routine]
		switch {
		case key != "":
			s.must(s.client.Put(ctx, key, ""))
			s.must(s.client.Delete(ctx, key))
		case s.routine == "sessions" && s.steps%3 == 0:
			s.must(s.client.Put(ctx, fmt.Sprint("/sessions/", s.steps), "", clientv3.WithLease(s.grant(2))))
		}
		time.Sleep(time.Second)
	}
}

func (s *smallStore) grant(seconds int64) clientv3.LeaseID {
	lease, err := s.client.Grant(s.T.Context(), seconds)
	s.must(nil, err)
	return lease.ID
}

func (s *smallStore) fill(lease clientv3.LeaseID) {
	var puts []clientv3.Op
	for i := range 60 {
		puts = append(puts, clientv3.OpPut(fmt.Sprint("/app/cfg/", i), "", clientv3.WithLease(lease)))
	}
	s.must(s.client.Txn(s.T.Context()).Then(puts...).Commit())
}

// lose writes the keys and loses them in some way. It returns the pattern of the incidents. Their count may include
// the routine's last key before the loss.
func (s *smallStore) lose(way string) string {
	ctx, lease := s.T.Context(), clientv3.NoLease
	if way == "expired" || way == "revoked" {
		lease = s.grant(20)
	}
	s.fill(lease)
	s.work((len(s.routine) + len(way)) % 12) // the cases begin at different moments of a period
	switch way {
	case "not":
		return "^$"
	case "renamed":
		ops := []clientv3.Op{clientv3.OpDelete("/app/cfg/", clientv3.WithPrefix())}
		for i := range 60 {
			ops = append(ops, clientv3.OpPut(fmt.Sprint("/new/", i), ""))
		}
		s.must(s.client.Txn(ctx).Then(ops...).Commit())
		return "^$"
	case "expired":
		s.work(22)
		return `^6[01] keys expired with their leases within 1 s, mostly /app/cfg/\*\n$`
	case "revoked":
		s.must(s.client.Revoke(ctx, lease))
	case "slowly":
		for i := range 60 {
			s.must(s.client.Delete(ctx, fmt.Sprint("/app/cfg/", i)))
			if i%20 == 10 { // a new neighbour does not make up for a lost key
				s.must(s.client.Put(ctx, fmt.Sprint("/app/cfg/new", i), ""))
			}
			s.work(1)
		}
	default:
		s.must(s.client.Delete(ctx, "/app/cfg/", clientv3.WithPrefix()))
		if way == "written again" {
			s.fill(lease)
		}
	}
	return `^6[01] keys were deleted .*, mostly \w+ of /app/cfg/\* .* --at=\d+ --prefix /app/cfg/\n$`
}

// Each way to lose most keys of a small store is one incident with the right prefix, beside each kind of routine.
// The routine alone is no incident.
func TestLossBesideRoutine(t *testing.T) {
	for _, routine := range []string{"none", "lock", "near lock", "many locks", "sessions"} {
		for _, way := range []string{"not", "renamed", "at once", "slowly", "written again", "revoked", "expired"} {
			t.Run(routine+"/"+way, func(t *testing.T) {
				membertest.Virtual(t, func(t *testing.T) {
					c := membertest.NewCluster(t, 1, "--heartbeat-interval=100", "--election-timeout=1000")
					n := &night{Cluster: c}
					n.Start(n.Members...)
					s := &smallStore{night: n, client: n.Client(n.Leader()), routine: routine}
					s.work(30)
					want := s.lose(way)
					s.work(35)
					browse := holdfastpb.NewBrowseClient(s.client.ActiveConnection())
					story, err := browse.Events(t.Context(), &holdfastpb.EventsRequest{Incidents: true})
					n.must(nil, err)
					var got []byte
					for _, e := range story.Events {
						if e.Kind == "deletions" || e.Kind == "expiries" {
							got = fmt.Appendln(got, e.Text)
						}
					}
					if !regexp.MustCompile(want).Match(got) {
						t.Errorf("after %d s, the incidents are %q, want %s", s.steps, got, want)
					}
				})
			})
		}
	}
}
