package holdfasttest_test

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/status"

	"holdfast/holdfasttest"
)

// A client is cut off while another one writes. Afterwards its watch gets the event that it has missed.
func ExampleClient_Isolate() {
	t, ctx := new(fakeT), context.Background() // a test passes its own *testing.T
	defer t.end()

	member := holdfasttest.Start(t)
	client := member.NewClient()
	watch := client.Watch(ctx, "mode", clientv3.WithRev(1))

	client.Isolate()
	must(member.Client.Put(ctx, "mode", "read-only"))
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err := client.Get(short, "mode")
	fmt.Println("cut off:", err)

	client.Reconnect()
	fmt.Printf("reconnected: %s\n", (<-watch).Events[0].Kv.Value)
	// Output:
	// cut off: context deadline exceeded
	// reconnected: read-only
}

// An error does not mean that a write has failed. A program that simply tries again writes twice.
func ExampleClient_LoseNextResponse() {
	t, ctx := new(fakeT), context.Background() // a test passes its own *testing.T
	defer t.end()

	client := holdfasttest.Start(t).NewClient()
	client.LoseNextResponse()
	if _, err := client.Put(ctx, "order", "one pizza"); err != nil {
		fmt.Println("first attempt:", status.Code(err))
		must(client.Put(ctx, "order", "one pizza"))
	}
	fmt.Println("writes:", must(client.Get(ctx, "order")).Kvs[0].Version)
	// Output:
	// first attempt: Unavailable
	// writes: 2
}

// Code that makes its own client gets the faults through its settings.
func ExampleClient_Config() {
	t, ctx := new(fakeT), context.Background() // a test passes its own *testing.T
	defer t.end()

	client := holdfasttest.Start(t).NewClient()
	own := must(clientv3.New(client.Config()))
	defer own.Close()

	client.LoseNextResponse()
	_, err := own.Put(ctx, "key", "value")
	fmt.Println(status.Code(err))
	// Output: Unavailable
}

// The cluster goes on after a crash of its leader, and the member catches up after its restart.
func ExampleMember_Crash() {
	t, ctx := new(fakeT), context.Background() // a test passes its own *testing.T
	defer t.end()

	cluster := holdfasttest.StartCluster(t)
	member := cluster.Leader()
	must(member.Client.Put(ctx, "jobs/1", "before the crash"))
	member.Crash()
	must(cluster.Leader().Client.Put(ctx, "jobs/2", "after the crash"))

	member.Restart()
	for _, kv := range must(member.Client.Get(ctx, "jobs/", clientv3.WithPrefix())).Kvs {
		fmt.Println(string(kv.Value))
	}
	// Output:
	// before the crash
	// after the crash
}

// The holder of a lock loses its lease, and goes on writing. A fencing token saves the data.
func Example_fencing() {
	t, ctx := new(fakeT), context.Background() // a test passes its own *testing.T
	defer t.end()
	member := holdfasttest.Start(t)

	// lock waits for the lock. The token is the revision that created the holder's key, so each holder has a greater
	// token than the one before it.
	lock := func(client *holdfasttest.Client) (mutex *concurrency.Mutex, token int64) {
		mutex = concurrency.NewMutex(must(concurrency.NewSession(client.Client, concurrency.WithTTL(3))), "lock")
		if err := mutex.Lock(ctx); err != nil {
			t.Fatalf("lock: %v", err)
		}
		return mutex, must(client.Get(ctx, mutex.Key())).Kvs[0].CreateRevision
	}

	// The file stands for another system, which knows nothing of the lock. It only remembers the greatest token.
	var file struct {
		content string
		token   int64
	}
	write := func(token int64, content string) (accepted bool) {
		if token < file.token {
			return false
		}
		file.content, file.token = content, token
		return true
	}

	alice, bob := member.NewClient(), member.NewClient()
	aliceMutex, aliceToken := lock(alice)
	alice.Isolate()
	_, bobToken := lock(bob) // returns when Alice's lease has expired
	fmt.Println("Bob writes the file:", write(bobToken, "Bob's report"))

	// Alice has never unlocked, so her code still acts as the holder.
	fmt.Println("Alice writes the file:", write(aliceToken, "Alice's outdated report"))

	// For keys in the cluster, a transaction checks the token.
	alice.Reconnect()
	txn := must(alice.Txn(ctx).If(aliceMutex.IsOwner()).Then(clientv3.OpPut("report", "outdated")).Commit())
	fmt.Println("Alice writes a key:", txn.Succeeded)
	fmt.Println("The file has", file.content)
	// Output:
	// Bob writes the file: true
	// Alice writes the file: false
	// Alice writes a key: false
	// The file has Bob's report
}

// must returns the result of a call that has to succeed.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
