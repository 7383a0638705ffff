package daemon_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/membertest"
)

// bytesBetweenPeers returns what all members have sent to each other, without the headers of TCP and IP.
func bytesBetweenPeers(t *testing.T, c *membertest.Cluster) (sum float64) {
	for _, m := range c.Members {
		_, metrics := membertest.Get(t, "http://"+m.ClientAddress+"/metrics")
		for line := range strings.Lines(metrics) {
			if !strings.HasPrefix(line, "etcd_network_peer_sent_bytes_total{") {
				continue
			}
			sent, err := strconv.ParseFloat(strings.Fields(line)[1], 64)
			if err != nil {
				t.Fatal(err)
			}
			sum += sent
		}
	}
	return sum
}

// The costs of a nearly idle cluster are counts, so virtual time measures them exactly. Each entry costs each member a
// sync.
func TestCostsOfQuietCluster(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		leader, must := c.Leader(), mustSucceed(t)
		client := c.Client(leader)
		must(client.Grant(t.Context(), 3600))
		time.Sleep(20 * time.Second) // the intervals of a new leader are shorter
		lease, err := client.Grant(t.Context(), 30)
		if err != nil {
			t.Fatal(err)
		}

		index, sent := leader.Node().Status().Index, bytesBetweenPeers(t, c)
		time.Sleep(20 * time.Second)
		if entries := leader.Node().Status().Index - index; entries > 3 {
			t.Errorf("an idle lease of 30 s took %d entries in 20 s", entries)
		}
		// Most of this is health reports.
		if rate := (bytesBetweenPeers(t, c) - sent) / 20; rate < 500 || rate > 8000 {
			t.Errorf("idle members sent %.0f bytes a second", rate)
		}

		// Patroni renews and then writes. One more entry lets the members compare their data after that write.
		const rounds = 3
		index = leader.Node().Status().Index
		for range rounds {
			must(client.KeepAliveOnce(t.Context(), lease.ID))
			must(client.Put(t.Context(), "member", "running", clientv3.WithLease(lease.ID)))
			time.Sleep(10 * time.Second)
		}
		if entries := leader.Node().Status().Index - index; entries > 3*rounds {
			t.Errorf("%d renewals and as many puts took %d entries", rounds, entries)
		}
	})
}
