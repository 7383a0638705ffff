// Package load generates puts, reads and watches, as fast as they are answered or at a constant rate.
package load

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

	"holdfast/bench/wire"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

const (
	ValueBytes = 256
	// ClientsPerConnection is the same as in etcd's benchmark, which uses 100 connections for 1000
	// clients.
	ClientsPerConnection = 10
)

// KeyOf returns the i-th key, which has 32 bytes. Consecutive numbers have distant keys, so
// counting leads to a random order.
func KeyOf(i int) []byte { return keyAt(PlaceOf(i)) }

// PlaceOf returns the number by which the i-th key is sorted.
func PlaceOf(i int) uint64 { return uint64(i) * 0x9e3779b97f4a7c15 }

func keyAt(place uint64) []byte {
	b := append(make([]byte, 0, 32), "/bench/registry/"...)
	return hex.AppendEncode(b, binary.BigEndian.AppendUint64(nil, place))
}

// Everything returns a request for all keys.
func Everything() *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte("/bench/"), RangeEnd: []byte("/bench0")}
}

// Noise is incompressible data for values.
var Noise = func() []byte {
	b := make([]byte, 1<<20)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}()

// Value returns a random part of Noise.
func Value(r *rand.Rand) []byte {
	at := r.IntN(len(Noise) - ValueBytes)
	return Noise[at : at+ValueBytes]
}

// An API has the services that the clients of a load use.
type API struct {
	pb.KVClient
	pb.LeaseClient
	Conn *wire.Connection
}

// A client performs the n-th operation of a load.
type client func(ctx context.Context, kv API, r *rand.Rand, n int) error

// A Load is a number of operations by some clients.
type Load struct {
	Clients, Operations int
	Do                  client
	// PerSecond is the rate at which operations are due. Latencies then include the time since an
	// operation was due, even if all clients were busy. With 0, each client starts an operation
	// after the previous answer.
	PerSecond int
	// If Connected is not nil, it is called before the first operation.
	Connected func() error
}

// Endless is more operations than any load can perform.
const Endless = 1 << 40

// Outcome is the result of a load.
type Outcome struct {
	Wall      time.Duration
	Latencies []time.Duration
}

// Run performs the load on one or several servers. Each has the same number of connections. The
// first error ends the load.
func (l Load) Run(ctx context.Context, servers ...*launch.Member) (Outcome, error) {
	each := ClientsPerConnection * len(servers)
	connections := make([]*wire.Connection, (l.Clients+each-1)/each*len(servers))
	for i := range connections {
		var err error
		if connections[i], err = wire.Connect(servers[i%len(servers)], l.Clients == 1); err != nil {
			return Outcome{}, err
		}
		defer connections[i].Close()
		// Wait until the server has accepted the connection before the measurement starts.
		if _, err := pb.NewKVClient(connections[i]).Range(ctx, &pb.RangeRequest{Key: []byte("absent")}); err != nil {
			return Outcome{}, err
		}
	}
	if l.Connected != nil {
		if err := l.Connected(); err != nil {
			return Outcome{}, err
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	latencies := make([][]time.Duration, l.Clients)
	began := time.Now()
	due := func(n int) time.Time { return began.Add(time.Duration(n) * time.Second / time.Duration(l.PerSecond)) }
	take := func() int { return int(next.Add(1)) - 1 }
	var wait sync.WaitGroup
	if l.PerSecond > 0 {
		take = l.pace(ctx, &wait, due)
	}
	for c := range l.Clients {
		wait.Go(func() {
			conn := connections[c%len(connections)]
			kv := API{KVClient: pb.NewKVClient(conn), LeaseClient: pb.NewLeaseClient(conn), Conn: conn}
			r := rand.New(rand.NewPCG(uint64(c), 3))
			for ctx.Err() == nil {
				n := take()
				if n >= l.Operations {
					return
				}
				start := time.Now()
				if l.PerSecond > 0 {
					start = due(n)
				}
				if err := l.Do(ctx, kv, r, n); err != nil {
					cancel(fmt.Errorf("operation %d: %w", n, err))
					return
				}
				latencies[c] = append(latencies[c], time.Since(start))
			}
		})
	}
	wait.Wait()
	o := Outcome{Wall: time.Since(began)}
	for _, some := range latencies {
		o.Latencies = append(o.Latencies, some...)
	}
	return o, context.Cause(ctx)
}

// pace returns a function that returns the next operation when it is due. A single goroutine waits
// for all of them, because precise waiting blocks a thread.
func (l Load) pace(ctx context.Context, wait *sync.WaitGroup, due func(n int) time.Time) (take func() int) {
	ready := make(chan int, l.Clients)
	wait.Go(func() {
		defer close(ready)
		for n := 0; n < l.Operations && ctx.Err() == nil; n++ {
			hardware.SleepUntil(due(n))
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
		return l.Operations
	}
}

// RunBeside runs an endless load until the returned function is called, which returns the outcome.
// That has at least one operation.
func RunBeside(ctx context.Context, v *launch.Member, l Load) func() (Outcome, error) {
	do, answered := l.Do, make(chan struct{})
	answer := sync.OnceFunc(func() { close(answered) })
	l.Operations, l.Do = Endless, func(ctx context.Context, kv API, r *rand.Rand, n int) error {
		err := do(ctx, kv, r, n)
		if err == nil {
			answer()
		}
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var o Outcome
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		o, err = l.Run(ctx, v)
	}()
	return func() (Outcome, error) {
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

// Puts returns a load that writes half as many keys as it has operations, each twice and in random
// order. So half of the puts overwrite.
func Puts(clients, operations int) Load {
	order := rand.New(rand.NewPCG(4, 5)).Perm(operations)
	keys := max(1, operations/2)
	return Load{Clients: clients, Operations: operations,
		Do: func(ctx context.Context, kv API, r *rand.Rand, n int) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: KeyOf(order[n] % keys), Value: Value(r)})
			return err
		}}
}

// Overwrites returns a load that overwrites random keys.
func Overwrites(clients, operations, keys int) Load {
	return Load{Clients: clients, Operations: operations,
		Do: func(ctx context.Context, kv API, r *rand.Rand, _ int) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: KeyOf(r.IntN(keys)), Value: Value(r)})
			return err
		}}
}

// KeysTogether is the number of keys that are filled in with one transaction. The limit is 128
// operations.
const KeysTogether = 100

// FillUp returns a load that writes each key once, in random order.
func FillUp(keys int) Load { return fillWith(keys, KeyOf) }

// FillInOrder returns a load that writes the keys in their order. This reduces work of both systems
// that is not to be measured.
func FillInOrder(keys int) Load {
	order := make([]uint64, keys)
	for i := range order {
		order[i] = PlaceOf(i)
	}
	slices.Sort(order)
	return fillWith(keys, func(i int) []byte { return keyAt(order[i]) })
}

func fillWith(keys int, key func(i int) []byte) Load {
	return Load{Clients: 20, Operations: (keys + KeysTogether - 1) / KeysTogether,
		Do: func(ctx context.Context, kv API, r *rand.Rand, n int) error {
			txn := &pb.TxnRequest{}
			for i := n * KeysTogether; i < min(keys, (n+1)*KeysTogether); i++ {
				put := &pb.PutRequest{Key: key(i), Value: Value(r)}
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			}
			_, err := kv.Txn(ctx, txn)
			return err
		}}
}

// Gets returns a load that reads random keys.
func Gets(clients, operations, keys int, serializable bool) Load {
	return Load{Clients: clients, Operations: operations,
		Do: func(ctx context.Context, kv API, r *rand.Rand, _ int) error {
			key := KeyOf(r.IntN(keys))
			a, err := kv.Range(ctx, &pb.RangeRequest{Key: key, Serializable: serializable})
			if err == nil && len(a.Kvs) != 1 {
				err = fmt.Errorf("key %q is missing", key)
			}
			return err
		}}
}

// Lists returns a load that reads all keys in one answer.
func Lists(clients, operations, keys int) Load {
	return Load{Clients: clients, Operations: operations,
		Do: func(ctx context.Context, kv API, _ *rand.Rand, _ int) error {
			a, err := kv.Conn.List(ctx, Everything())
			if err == nil && a.Keys != keys {
				err = fmt.Errorf("a list has %d keys instead of %d", a.Keys, keys)
			}
			return err
		}}
}
