package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/launch"
)

const (
	valueBytes = 256
	// clientsPerConnection is the same as in etcd's benchmark, which uses 100 connections for 1000
	// clients.
	clientsPerConnection = 10
)

// keyOf returns the i-th key, which has 32 bytes. Consecutive numbers have distant keys, so
// counting leads to a random order.
func keyOf(i int) []byte { return keyAt(placeOf(i)) }

func placeOf(i int) uint64 { return uint64(i) * 0x9e3779b97f4a7c15 }

func keyAt(place uint64) []byte {
	b := append(make([]byte, 0, 32), "/bench/registry/"...)
	return hex.AppendEncode(b, binary.BigEndian.AppendUint64(nil, place))
}

// everything returns a request for all keys.
func everything() *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte("/bench/"), RangeEnd: []byte("/bench0")}
}

// noise is incompressible data for values.
var noise = func() []byte {
	b := make([]byte, 1<<20)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}()

func value(r *rand.Rand) []byte {
	at := r.IntN(len(noise) - valueBytes)
	return noise[at : at+valueBytes]
}

// An api has the services that the clients of a load use.
type api struct {
	pb.KVClient
	pb.LeaseClient
	conn *connection
}

// A client performs the n-th operation of a load.
type client func(ctx context.Context, kv api, r *rand.Rand, n int) error

// A load is a number of operations by some clients.
type load struct {
	clients, operations int
	do                  client
	// perSecond is the rate at which operations are due. Latencies then include the time since an
	// operation was due, even if all clients were busy. With 0, each client starts an operation
	// after the previous answer.
	perSecond int
	// If connected is not nil, it is called before the first operation.
	connected func() error
}

// endless is more operations than any load can perform.
const endless = 1 << 40

// outcome is the result of a load.
type outcome struct {
	wall      time.Duration
	latencies []time.Duration
}

// run performs the load on one or several servers. Each has the same number of connections. The
// first error ends the load.
func (l load) run(ctx context.Context, servers ...*launch.Member) (outcome, error) {
	each := clientsPerConnection * len(servers)
	connections := make([]*connection, (l.clients+each-1)/each*len(servers))
	for i := range connections {
		var err error
		if connections[i], err = connect(servers[i%len(servers)], l.clients == 1); err != nil {
			return outcome{}, err
		}
		defer connections[i].Close()
		// Wait until the server has accepted the connection before the measurement starts.
		if _, err := pb.NewKVClient(connections[i]).Range(ctx, &pb.RangeRequest{Key: []byte("absent")}); err != nil {
			return outcome{}, err
		}
	}
	if l.connected != nil {
		if err := l.connected(); err != nil {
			return outcome{}, err
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	latencies := make([][]time.Duration, l.clients)
	began := time.Now()
	due := func(n int) time.Time { return began.Add(time.Duration(n) * time.Second / time.Duration(l.perSecond)) }
	take := func() int { return int(next.Add(1)) - 1 }
	var wait sync.WaitGroup
	if l.perSecond > 0 {
		take = l.pace(ctx, &wait, due)
	}
	for c := range l.clients {
		wait.Go(func() {
			conn := connections[c%len(connections)]
			kv := api{pb.NewKVClient(conn), pb.NewLeaseClient(conn), conn}
			r := rand.New(rand.NewPCG(uint64(c), 3))
			for ctx.Err() == nil {
				n := take()
				if n >= l.operations {
					return
				}
				start := time.Now()
				if l.perSecond > 0 {
					start = due(n)
				}
				if err := l.do(ctx, kv, r, n); err != nil {
					cancel(fmt.Errorf("operation %d: %w", n, err))
					return
				}
				latencies[c] = append(latencies[c], time.Since(start))
			}
		})
	}
	wait.Wait()
	o := outcome{wall: time.Since(began)}
	for _, some := range latencies {
		o.latencies = append(o.latencies, some...)
	}
	return o, context.Cause(ctx)
}

// pace returns a function that returns the next operation when it is due. A single goroutine waits
// for all of them, because precise waiting blocks a thread.
func (l load) pace(ctx context.Context, wait *sync.WaitGroup, due func(n int) time.Time) (take func() int) {
	ready := make(chan int, l.clients)
	wait.Go(func() {
		defer close(ready)
		for n := 0; n < l.operations && ctx.Err() == nil; n++ {
			launch.SleepUntil(due(n))
			select {
			case ready <- n:
			case <-ctx.Done():
			}
		}
	})
	return func() int {
		if n, ok := <-ready; ok {
			return n
		}
		return l.operations
	}
}

// runBeside runs an endless load until the returned function is called, which returns the outcome.
// That has at least one operation.
func runBeside(ctx context.Context, v *launch.Member, l load) func() (outcome, error) {
	do, answered := l.do, make(chan struct{})
	answer := sync.OnceFunc(func() { close(answered) })
	l.operations, l.do = endless, func(ctx context.Context, kv api, r *rand.Rand, n int) error {
		err := do(ctx, kv, r, n)
		if err == nil {
			answer()
		}
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var o outcome
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		o, err = l.run(ctx, v)
	}()
	return func() (outcome, error) {
		select {
		case <-answered:
		case <-ended:
		}
		select {
		case <-ended:
			stop()
			return o, fmt.Errorf("a load without end has ended: %w", err)
		default:
		}
		stop()
		<-ended
		return o, nil
	}
}

// puts returns a load that writes half as many keys as it has operations, each twice and in random
// order. So half of the puts overwrite.
func puts(clients, operations int) load {
	order := rand.New(rand.NewPCG(4, 5)).Perm(operations)
	keys := max(1, operations/2)
	return load{clients: clients, operations: operations, do: func(ctx context.Context, kv api, r *rand.Rand, n int) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: keyOf(order[n] % keys), Value: value(r)})
		return err
	}}
}

// overwrites returns a load that overwrites random keys.
func overwrites(clients, operations, keys int) load {
	return load{clients: clients, operations: operations, do: func(ctx context.Context, kv api, r *rand.Rand, _ int) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: keyOf(r.IntN(keys)), Value: value(r)})
		return err
	}}
}

// keysTogether is the number of keys that are filled in with one transaction. The limit is 128
// operations.
const keysTogether = 100

// fillUp returns a load that writes each key once, in random order.
func fillUp(keys int) load { return fillWith(keys, keyOf) }

// fillInOrder returns a load that writes the keys in their order. This reduces work of both systems
// that is not to be measured.
func fillInOrder(keys int) load {
	order := make([]uint64, keys)
	for i := range order {
		order[i] = placeOf(i)
	}
	slices.Sort(order)
	return fillWith(keys, func(i int) []byte { return keyAt(order[i]) })
}

func fillWith(keys int, key func(i int) []byte) load {
	return load{clients: 20, operations: (keys + keysTogether - 1) / keysTogether, do: func(ctx context.Context, kv api, r *rand.Rand, n int) error {
		txn := &pb.TxnRequest{}
		for i := n * keysTogether; i < min(keys, (n+1)*keysTogether); i++ {
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key(i), Value: value(r)}}})
		}
		_, err := kv.Txn(ctx, txn)
		return err
	}}
}

// gets returns a load that reads random keys.
func gets(clients, operations, keys int, serializable bool) load {
	return load{clients: clients, operations: operations, do: func(ctx context.Context, kv api, r *rand.Rand, _ int) error {
		key := keyOf(r.IntN(keys))
		a, err := kv.Range(ctx, &pb.RangeRequest{Key: key, Serializable: serializable})
		if err == nil && len(a.Kvs) != 1 {
			err = fmt.Errorf("key %q is missing", key)
		}
		return err
	}}
}

// lists returns a load that reads all keys in one answer.
func lists(clients, operations, keys int) load {
	return load{clients: clients, operations: operations, do: func(ctx context.Context, kv api, _ *rand.Rand, _ int) error {
		a, err := kv.list(ctx, everything())
		if err == nil && a.keys != keys {
			err = fmt.Errorf("a list has %d keys instead of %d", a.keys, keys)
		}
		return err
	}}
}
