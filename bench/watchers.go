package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/launch"
)

const (
	// Real clients do this too: the official client library sends all watches of a client over one
	// stream.
	watchersPerStream    = 100
	streamsPerConnection = 10
)

// watchers has watches on many streams, and counts their events.
type watchers struct {
	number  int
	created atomic.Int64
	events  atomic.Int64
	wanted  atomic.Int64  // expected sum of created and events
	enough  chan struct{} // receives a value when wanted is reached
	failed  context.CancelCauseFunc
	ctx     context.Context
	ends    []func()
	wait    sync.WaitGroup

	// delays has the times from the stamp in a value to its arrival, by stream. Until close, each
	// slice belongs to the stream's receiver.
	delays [][]time.Duration
}

// epoch is the reference time of stamps.
var epoch = time.Now()

// stamp returns a value with the current time, or with 0 if it is not timed.
func stamp(r *rand.Rand, timed bool) []byte {
	v := append([]byte(nil), value(r)...)
	binary.LittleEndian.PutUint64(v, 0)
	if timed {
		binary.LittleEndian.PutUint64(v, uint64(time.Since(epoch)))
	}
	return v
}

// openWatchers opens a watch for each request, with perStream on each stream, and does not wait for the
// answers. If stamps is set, the values are stamps, and it measures delays.
func openWatchers(ctx context.Context, v *launch.Member, requests []*pb.WatchCreateRequest, perStream int, stamps bool) (*watchers, error) {
	w := &watchers{number: len(requests), enough: make(chan struct{}, 1)}
	w.ctx, w.failed = context.WithCancelCause(ctx)
	var conn *grpc.ClientConn
	for first := 0; first < len(requests); first += perStream {
		if first/perStream%streamsPerConnection == 0 {
			opened, err := v.Dial()
			if err != nil {
				w.close()
				return nil, err
			}
			conn = opened
			w.ends = append(w.ends, func() { opened.Close() })
		}
		stream, err := conn.NewStream(w.ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Watch/Watch",
			grpc.ForceCodecV2(rawCodec{}), grpc.WaitForReady(true))
		if err != nil {
			w.close()
			return nil, err
		}
		some := requests[first:min(first+perStream, len(requests))]
		number := len(w.delays)
		w.delays = append(w.delays, nil)
		w.wait.Go(func() { w.send(stream, some) })
		w.wait.Go(func() { w.receive(stream, number, stamps) })
	}
	return w, nil
}

func (w *watchers) send(stream grpc.ClientStream, requests []*pb.WatchCreateRequest) {
	for _, r := range requests {
		b, err := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		if err == nil {
			err = stream.SendMsg(b)
		}
		if err != nil {
			w.failed(fmt.Errorf("open a watch: %w", err))
			return
		}
	}
}

func (w *watchers) receive(stream grpc.ClientStream, number int, stamps bool) {
	var delays []time.Duration
	defer func() { w.delays[number] = delays }()
	var message []byte
	for {
		if err := stream.RecvMsg(&message); err != nil {
			w.failed(fmt.Errorf("a watch ended: %w", err))
			return
		}
		a, err := parseWatchAnswer(message)
		if err == nil && a.canceled {
			err = fmt.Errorf("a watch was cancelled: %q", message)
		}
		if err != nil {
			w.failed(err)
			return
		}
		if stamps && len(a.last) >= 8 {
			if made := time.Duration(binary.LittleEndian.Uint64(a.last)); made != 0 {
				delays = append(delays, time.Since(epoch)-made)
			}
		}
		if a.created {
			w.created.Add(1)
		}
		w.events.Add(int64(a.events))
		if wanted := w.wanted.Load(); wanted > 0 && w.created.Load()+w.events.Load() >= wanted {
			select {
			case w.enough <- struct{}{}:
			default:
			}
		}
	}
}

// await waits until all watches are open and this number of events has arrived.
func (w *watchers) await(events int) error {
	wanted := int64(w.number + events)
	w.wanted.Store(wanted)
	for w.created.Load()+w.events.Load() < wanted {
		select {
		case <-w.enough:
		case <-w.ctx.Done():
			return context.Cause(w.ctx)
		case <-time.After(watchTimeout):
			return fmt.Errorf("%d of %d watches are open and %d of %d events came", w.created.Load(), w.number, w.events.Load(), events)
		}
	}
	return nil
}

// watchTimeout is the time limit for events.
const watchTimeout = 5 * time.Minute

// close ends the watches and returns the delays.
func (w *watchers) close() []time.Duration {
	w.failed(nil)
	for _, end := range w.ends {
		end()
	}
	w.wait.Wait()
	var all []time.Duration
	for _, d := range w.delays {
		all = append(all, d...)
	}
	return all
}
