package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cluster/discovery"
	"holdfast/internal/config"
	"holdfast/internal/daemon"
)

// service starts a Holdfast member with which other clusters can be discovered.
func service(t *testing.T) (registry discovery.Registry, client *clientv3.Client) {
	t.Helper()
	c, _, err := config.Parse("holdfast", []string{"--data-dir=" + t.TempDir() + "/d", "--listen-client-urls=http://127.0.0.1:0",
		"--listen-peer-urls=http://127.0.0.1:0", "--initial-advertise-peer-urls=http://127.0.0.1:0"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	m, err := daemon.Start(t.Context(), c, daemon.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	client, err = clientv3.New(clientv3.Config{Endpoints: m.ClientEndpoints()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return discovery.Registry{Settings: &config.Config{DiscoveryEndpoints: m.ClientEndpoints(), DiscoveryDialTimeout: 2 * time.Second,
		DiscoveryRequestTimeout: 5 * time.Second, DiscoveryInsecureTransport: true}, Token: "t", Retry: 10 * time.Millisecond}, client
}

func member(t *testing.T, name string, port int) config.InitialMember {
	t.Helper()
	u, err := url.Parse(fmt.Sprintf("http://127.0.0.1:%d", port))
	if err != nil {
		t.Fatal(err)
	}
	return config.InitialMember{Name: name, PeerURLs: []url.URL{*u}}
}

// Three members that register at the same time get the same list. A fourth is refused, even when it
// tries again. One of the three may call Through again.
func TestThrough(t *testing.T) {
	registry, client := service(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	const prefix = "/_etcd/registry/t/"
	if _, err := client.Put(ctx, prefix+"_config/size", "3"); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Put(ctx, prefix+"members/broken", "nothing"); err != nil { // takes no place
		t.Fatal(err)
	}
	var group sync.WaitGroup
	found := make([]string, 3)
	for i := range found {
		group.Go(func() {
			members, err := discovery.Register(ctx, registry, fmt.Sprint("id", i), member(t, fmt.Sprint("m", i), 1000+i))
			found[i] = fmt.Sprint(config.FormatMembers(members), err)
		})
	}
	group.Wait()
	for _, list := range found {
		if list != "m0=http://127.0.0.1:1000,m1=http://127.0.0.1:1001,m2=http://127.0.0.1:1002<nil>" {
			t.Error(list)
		}
	}
	if kv, err := client.Get(ctx, prefix+"members/id1"); err != nil || len(kv.Kvs) != 1 || string(kv.Kvs[0].Value) != "m1=http://127.0.0.1:1001" {
		t.Errorf("the record of a member is %v, %v", kv, err)
	}
	for range 2 {
		if _, err := discovery.Register(ctx, registry, "id3", member(t, "m3", 1003)); !errors.Is(err, discovery.ErrFull) {
			t.Errorf("a fourth member: %v", err)
		}
	}
	if members, err := discovery.Register(ctx, registry, "id2", member(t, "m2", 1002)); err != nil || len(members) != 3 {
		t.Errorf("a member that comes again: %v, %v", members, err)
	}
}

// The endpoints may have wrong data, and each error says what is wrong.
func TestThroughRefuses(t *testing.T) {
	registry, client := service(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	put := func(token, key, value string) {
		t.Helper()
		if _, err := client.Put(ctx, "/_etcd/registry/"+token+"/"+key, value); err != nil {
			t.Fatal(err)
		}
	}
	put("word", "_config/size", "three")
	put("zero", "_config/size", "0")
	put("names", "_config/size", "2")
	put("names", "members/other", "m=http://127.0.0.1:1")
	put("urls", "_config/size", "2")
	put("urls", "members/other", "n=http://127.0.0.1:2")
	for token, want := range map[string]struct {
		kind error
		says string
	}{
		"none":  {discovery.ErrSize, "/_etcd/registry/none/_config/size 3"},
		"word":  {discovery.ErrSize, `"three"`},
		"zero":  {discovery.ErrSize, `"0"`},
		"names": {discovery.ErrMembers, `the name "m"`},
		"urls":  {discovery.ErrMembers, "http://127.0.0.1:2"},
	} {
		registry.Token = token
		if _, err := discovery.Register(ctx, registry, "id", member(t, "m", 2)); !errors.Is(err, want.kind) || !strings.Contains(fmt.Sprint(err), want.says) {
			t.Errorf("%s: %v", token, err)
		}
	}
}

// Requests to an endpoint that does not answer are repeated until the caller gives up.
func TestThroughGivesUp(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	registry := discovery.Registry{Settings: &config.Config{DiscoveryEndpoints: []string{"127.0.0.1:1"}, DiscoveryDialTimeout: 50 * time.Millisecond,
		DiscoveryRequestTimeout: 50 * time.Millisecond, DiscoveryInsecureTransport: true}, Token: "t", Retry: time.Millisecond}
	if _, err := discovery.Register(ctx, registry, "id", member(t, "m", 2)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("nobody answers: %v", err)
	}
}
