package holdfasttest_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"holdfast/holdfasttest"
	"holdfast/internal/lib/crypt/crypttest"
)

var seeds = flag.Uint64("seeds", 2, "the number of runs of TestRandomFaults")

// All faults work in any order, beside a client that never pauses. Each write that was acknowledged or has lost its
// response is on every member, and a watch sees each key once. Odd seeds add a password and encryption.
func TestRandomFaults(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		if testing.Short() && seed != 1 {
			continue
		}
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { runRandomFaults(t, seed) })
		})
	}
}

func runRandomFaults(t *testing.T, seed uint64) {
	ctx, secured := t.Context(), seed%2 == 1
	flags := []string{"--snapshot-catchup-entries=0"}
	if secured {
		flags = append(flags, "--encryption-key="+crypttest.KeyFile(t), "--archive=archive")
	}
	cluster := holdfasttest.StartCluster(t, flags...)
	if secured {
		must(cluster.Client.UserAdd(ctx, "root", "secret"))
		must(cluster.Client.UserGrantRole(ctx, "root", "root"))
		must(cluster.Client.AuthEnable(ctx))
	}
	logIn := func(c *holdfasttest.Client) *clientv3.Client {
		config := c.Config()
		if secured {
			config.Username, config.Password = "root", "secret"
		}
		client := must(clientv3.New(config))
		t.Cleanup(func() { _ = client.Close() })
		return client
	}
	faulty := cluster.NewClient()
	client := logIn(faulty)
	watched := make(chan map[string]int, 1)
	go func() { watched <- watchKeys(t, client) }()

	var applied []string
	var writer sync.WaitGroup
	writing, stop := context.WithCancel(ctx)
	writer.Go(func() { applied = writeKeys(writing, client) })
	injectFaults(rand.New(rand.NewPCG(seed, 0)), cluster, faulty)
	stop()
	writer.Wait()
	faulty.LoseNextResponse()
	_, err := client.Put(ctx, "last", "")
	wantLost(t, err)

	seen := <-watched
	for _, key := range applied {
		if seen[key] != 1 {
			t.Errorf("the watch has seen the key %s %d times", key, seen[key])
		}
	}
	for _, m := range cluster.Members {
		if count := must(logIn(m.NewClient()).Get(ctx, "", clientv3.WithPrefix())).Count; int(count) != len(seen) {
			t.Errorf("%s has %d keys, want %d", m.Endpoint, count, len(seen))
		}
	}
}

// watchKeys counts the events of each key, up to the key "last".
func watchKeys(t *testing.T, client *clientv3.Client) map[string]int {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	seen, next := map[string]int{}, int64(1)
	for {
		var err error
		for response := range client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(next)) {
			err = response.Err()
			for _, event := range response.Events {
				seen[string(event.Kv.Key)]++
				next = event.Kv.ModRevision + 1
			}
			if seen["last"] > 0 {
				return seen
			}
		}
		// With a password, clientv3 logs in before it resumes a watch. It gives up if that fails for lack of a quorum.
		t.Logf("the watch ends with %v", err)
		refusal, _ := errors.AsType[rpctypes.EtcdError](err)
		if client.Password == "" || refusal.Code() != codes.Unavailable {
			t.Fail()
			return seen
		}
	}
}

// writeKeys writes new keys until ctx ends, and returns those that are known to be applied.
func writeKeys(ctx context.Context, client *clientv3.Client) (applied []string) {
	for i := 0; ctx.Err() == nil; i++ {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		_, err := client.Put(limited, fmt.Sprint(i), "")
		cancel()
		if err == nil || strings.Contains(err.Error(), "response was lost") {
			applied = append(applied, fmt.Sprint(i))
		}
		time.Sleep(50 * time.Millisecond)
	}
	return applied
}

// injectFaults makes random calls, and then ends all faults.
func injectFaults(random *rand.Rand, cluster *holdfasttest.Cluster, client *holdfasttest.Client) {
	for range 30 {
		m := cluster.Members[random.IntN(len(cluster.Members))]
		// Repairs are listed twice, so that the cluster often has a quorum.
		calls := []func(){
			m.Crash, m.Stop, m.Isolate, client.Isolate, client.LoseNextResponse,
			m.Restart, m.Restart, m.Reconnect, m.Reconnect, client.Reconnect, client.Reconnect,
		}
		calls[random.IntN(len(calls))]()
		time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond)
	}
	client.Reconnect()
	for _, m := range cluster.Members {
		m.Reconnect()
		m.Crash()
		m.Restart()
	}
	cluster.Leader()
	time.Sleep(5 * time.Second)
}
