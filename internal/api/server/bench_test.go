package server

import (
	"context"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// BenchmarkPut measures puts of 256 bytes through the whole server, with a node that answers at
// once, from 100 concurrent clients over 10 connections. cpu-µs/op is the processor time of clients
// and server together.
func BenchmarkPut(b *testing.B) {
	value := make([]byte, 256)
	benchmark(b, func(ctx context.Context, kv pb.KVClient) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("benchmark"), Value: value})
		return err
	})
}

// BenchmarkRange is BenchmarkPut for linearizable reads that wait for a read index.
func BenchmarkRange(b *testing.B) {
	benchmark(b, func(ctx context.Context, kv pb.KVClient) error {
		_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("benchmark")})
		return err
	})
}

// BenchmarkTxn is BenchmarkPut for transactions with one put.
func BenchmarkTxn(b *testing.B) {
	request := &pb.TxnRequest{Success: []*pb.RequestOp{putOf(&pb.PutRequest{Key: []byte("benchmark")})}}
	benchmark(b, func(ctx context.Context, kv pb.KVClient) error {
		_, err := kv.Txn(ctx, request)
		return err
	})
}

func benchmark(b *testing.B, call func(context.Context, pb.KVClient) error) {
	_, address := serve(b, newFakeNode(b), Options{})
	clients := make(chan pb.KVClient, 10)
	for range cap(clients) {
		clients <- pb.NewKVClient(dial(b, address))
	}
	b.SetParallelism(50)
	b.ReportAllocs()
	before := cpu(b)
	b.ResetTimer()
	b.RunParallel(func(p *testing.PB) {
		kv := <-clients
		clients <- kv
		for p.Next() {
			if err := call(context.Background(), kv); err != nil {
				b.Error(err)
				return
			}
		}
	})
	b.StopTimer()
	b.ReportMetric(float64((cpu(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
}

func cpu(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
