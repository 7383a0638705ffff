package e2e

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/servertest"
)

// How TestTabsIntegration loads the member.
const (
	tabs       = 10
	tabWriters = 32
	tabPuts    = 2000 // a second, of all writers together
)

// TestTabsIntegration measures what ten browsers cost other clients that show live changes of all keys, or the
// load: the 99th percentile of puts and the member's processor time, in turns with and without them.
// TABS_SECONDS is the length of each turn; the ordinary tests only see that everything is served.
func TestTabsIntegration(t *testing.T) {
	turn := time.Duration(servertest.FromEnv(t, "TABS_SECONDS", 1)) * time.Second
	s := servertest.Start(t, "--console=write")
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Endpoint()}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	v := visit(t, s.Endpoint(), nil)
	v.wants(http.StatusOK, "", http.MethodGet, "/console/session", "")

	live := func(ctx context.Context) error { return watchLive(ctx, v) }
	load := func(ctx context.Context) error {
		return v.poll(ctx, "/console/v3/browse/load", "/console/v3/browse/events", "/console/v3/browse/busiest")
	}
	cluster := func(ctx context.Context) error { return v.poll(ctx, "/console/cluster") }
	kinds := []struct {
		name string
		show func(context.Context) error
	}{{"no tabs", nil}, {"live changes", live}, {"load", load}, {"cluster", cluster}}
	rounds := 1
	if turn > time.Second {
		rounds = 5
	}
	p99s, processors := map[string][]time.Duration{}, map[string][]time.Duration{}
	for range rounds {
		for _, kind := range kinds {
			ctx, cancel := context.WithCancel(t.Context())
			var shown sync.WaitGroup
			if kind.show != nil {
				for range tabs {
					shown.Go(func() {
						if err := kind.show(ctx); err != nil && ctx.Err() == nil {
							t.Errorf("%s: %v", kind.name, err)
						}
					})
				}
			}
			before := serverCPU(t, s)
			p99 := writeFor(t, client, turn)
			used := serverCPU(t, s) - before
			cancel()
			shown.Wait()
			p99s[kind.name], processors[kind.name] = append(p99s[kind.name], p99), append(processors[kind.name], used)
		}
	}
	middle := func(list []time.Duration) time.Duration {
		slices.Sort(list)
		return list[len(list)/2]
	}
	for _, kind := range kinds {
		t.Logf("%-12s  p99 of puts %8v, %4.1f %% of a processor", kind.name, middle(p99s[kind.name]).Round(10*time.Microsecond),
			100*middle(processors[kind.name]).Seconds()/turn.Seconds())
	}
}

// watchLive reads the live changes of all keys, as the page Live does.
func watchLive(ctx context.Context, v *consoleClient) error {
	conn, _, err := websocket.Dial(ctx, v.at+"/console/changes?prefix=&after=0", &websocket.DialOptions{HTTPClient: v.http, HTTPHeader: http.Header{"Origin": {v.at}}})
	if err != nil {
		return err
	}
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	for {
		if _, _, err := conn.Read(ctx); err != nil {
			return err
		}
	}
}

// poll makes calls every five seconds, as the pages do that are read again and again.
func (v *consoleClient) poll(ctx context.Context, paths ...string) error {
	for {
		for _, path := range paths {
			v.wants(http.StatusOK, "", http.MethodPost, path, "{}")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(5 * time.Second):
		}
	}
}

// writeFor puts keys at a fixed rate and returns the 99th percentile of how long that took.
func writeFor(t testing.TB, client *clientv3.Client, turn time.Duration) time.Duration {
	var mu sync.Mutex
	var all []time.Duration
	begun := time.Now()
	var writers sync.WaitGroup
	for w := range tabWriters {
		writers.Go(func() {
			var took []time.Duration
			pause := time.Second * tabWriters / tabPuts
			for next := begun.Add(pause * time.Duration(w) / tabWriters); next.Sub(begun) < turn; next = next.Add(pause) {
				time.Sleep(time.Until(next))
				if _, err := client.Put(t.Context(), fmt.Sprintf("/tabs/%d/%d", w, len(took)), strings.Repeat("x", 100)); err != nil {
					t.Error(err)
					return
				}
				took = append(took, time.Since(next)) // a put that begins late has waited for the ones before
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, took...)
		})
	}
	writers.Wait()
	slices.Sort(all)
	if len(all) == 0 {
		t.Fatal("nothing was written")
	}
	return all[len(all)*99/100]
}
