package client

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/servertest"
)

func TestTTLs(t *testing.T) {
	endpoint := servertest.Start(t).Endpoint()
	c := servertest.Client(t, endpoint)
	run := func(line string) outcome {
		return holdfast("", append([]string{"--command-timeout=1m", "--endpoints=" + endpoint},
			strings.Fields(line)...)...)
	}
	for line, want := range map[string]string{
		"put k v --ttl=0":                 "at least one second",
		"put k v --ttl=-5":                "at least one second",
		"put k v --ttl=1m --lease=1":      "cannot be used with",
		"put k v --ttl=1m --ignore-lease": "cannot be used with",
		"lease grant soon":                "such as 90s",
		"lease grant 1500ms":              "whole seconds",
		"lease grant 9223372036854775808": "too large",
	} {
		run(line).is(t, 128, want)
	}
	run("put k v --ttl=soon").is(t, 1, "such as 90s")
	run("put k --ignore-value --ttl=1h").is(t, 1, "key not found")
	run("lease list").is(t, 0, "found 0 leases")

	for ttl, want := range map[string]int64{"10m": 600, "900": 900, "2d": 172800} {
		if o := run("put k v --ttl="+ttl).is(t, 0); o.stdout+o.stderr != "OK\n" {
			t.Errorf("--ttl=%s prints %+v", ttl, o)
		}
		got, err := c.Get(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		lease, err := c.TimeToLive(t.Context(), clientv3.LeaseID(got.Kvs[0].Lease))
		if err != nil || lease.GrantedTTL != want {
			t.Errorf("--ttl=%s gives %+v, %v", ttl, lease, err)
		}
	}
	run("lease grant 10m").is(t, 0, "TTL(600s)")
	run("lease grant 010").is(t, 0, "TTL(10s)")
	run("lock door --ttl=1m true").is(t, 0)

	// This put takes effect although it fails, so its lease must stay.
	run("put large "+strings.Repeat("x", 2000)).is(t, 0)
	run("put large small --ttl=1h --prev-kv --max-recv-bytes=1000").is(t, 1, "larger than max")
	run("get large").is(t, 0, "small")
}
