package daemon_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/testkit/membertest"
)

// A flood at a follower waits before the log, in every protocol. Other writes and the flood's own reads go on, the log
// names the client, and its writes are dropped when it has gone.
func TestFloodWaitsBeforeTheLog(t *testing.T) {
	const callers, applyTime = 250, 200 * time.Millisecond
	type target struct {
		client *clientv3.Client
		post   func(ctx context.Context, path, body string)
	}
	for name, call := range map[string]func(context.Context, target){
		"gRPC": func(ctx context.Context, to target) {
			unchanged := clientv3.Compare(clientv3.ModRevision("a/").WithPrefix(), "=", 0)
			_, _ = to.client.Txn(ctx).If(unchanged).Then(clientv3.OpPut("b", "")).Commit()
		},
		"IgnoreValue": func(ctx context.Context, to target) {
			_, _ = to.client.Put(ctx, "b", "", clientv3.WithIgnoreValue())
		},
		"JSON": func(ctx context.Context, to target) {
			to.post(ctx, "/v3/kv/txn",
				`{"compare": [{"key": "YQ==", "range_end": "Yg=="}], "success": [{"request_put": {"key": "Yg=="}}]}`)
		},
		"Lock": func(ctx context.Context, to target) { to.post(ctx, "/v3/lock/lock", `{"name": "bG9jaw=="}`) },
		"Mutex": func(ctx context.Context, to target) {
			if session, err := concurrency.NewSession(to.client); err == nil {
				_ = concurrency.NewMutex(session, "lock").Lock(ctx)
				_ = session.Close()
			}
		},
	} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := membertest.NewCluster(t, 3)
			for _, m := range c.Members {
				m.Options.Env.BeforeApply = func() { time.Sleep(applyTime) }
			}
			c.Start(c.Members...)
			follower := c.Others(c.Leader())[0]
			url, web, light := "http://"+follower.ClientAddress, membertest.HTTP(t, nil), c.Client(follower)
			c.Put(light, "a/large", strings.Repeat("v", 30_000)) // it makes scans of a/ costly
			heavy := target{c.Client(follower), func(ctx context.Context, path, body string) {
				request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url+path, strings.NewReader(body))
				if response, err := web.Do(request); err == nil {
					_ = response.Body.Close()
				}
			}}
			writesWait := func() bool {
				_, metrics := membertest.Get(t, url+"/metrics")
				return !strings.Contains(metrics, "\nholdfast_writes_waiting 0\n")
			}
			ctx, exit := context.WithCancel(t.Context())
			var flood sync.WaitGroup
			for range callers {
				flood.Go(func() { call(ctx, heavy) })
			}
			for began := time.Now(); follower.Logs.FilterMessageSnippet("other clients go first").Len() == 0; {
				if time.Sleep(10 * time.Millisecond); time.Since(began) > 5*time.Second {
					t.Error("no client is reported as delayed")
					break
				}
			}
			if _, err := heavy.client.Get(ctx, "light", clientv3.WithSerializable()); err != nil || !writesWait() {
				t.Errorf("no write waits, or a read beside them got %v", err)
			}
			flood.Go(func() {
				began := time.Now()
				if _, err := light.Put(t.Context(), "light", "v"); err != nil || time.Since(began) > 3*applyTime {
					t.Errorf("a put took %v: %v", time.Since(began), err)
				}
			})
			exit()
			if time.Sleep(150 * time.Millisecond); writesWait() {
				t.Error("writes wait although their client has gone")
			}
			flood.Wait()
			c.Eventually("only the holder of the lock has a key", func(ctx context.Context) error {
				keys, err := light.Get(ctx, "lock/", clientv3.WithPrefix())
				if err == nil && keys.Count > 1 {
					err = fmt.Errorf("%d keys", keys.Count)
				}
				return err
			})
		})
	}
}
