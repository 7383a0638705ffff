package load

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

	"holdfast/bench/wire"
	"holdfast/internal/testkit/launch"
)

const (
	// Real clients do this too: the official client library sends all watches of a client over one
	// stream.
	WatchersPerStream    = 100
	streamsPerConnection = 10
)

// Watchers has watches on many streams, and counts their events.
type Watchers struct {
	number  int
	created atomic.Int64
	Events  atomic.Int64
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

// Epoch is the reference time of stamps.
var Epoch = time.Now()

// Stamp returns a value with the current time, or with 0 if it is not timed.
func Stamp(r *rand.Rand, timed bool) []byte {
	v := append([]byte(nil), Value(r)...)
	binary.LittleEndian.PutUint64(v, 0)
	if timed {
		binary.LittleEndian.PutUint64(v, uint64(time.Since(Epoch)))
	}
	return v
}

// OpenWatchers opens a watch for each request, with perStream on each stream, and does not wait for the
// answers. If stamps is set, the values are stamps, and it measures delays.
func OpenWatchers(
	ctx context.Context, v *launch.Member, requests []*pb.WatchCreateRequest, perStream int, stamps bool,
) (*Watchers, error) {
	w := &Watchers{number: len(requests), enough: make(chan struct{}, 1)}
	w.ctx, w.failed = context.WithCancelCause(ctx)
	var conn *grpc.ClientConn
	for first := 0; first < len(requests); first += perStream {
		if first/perStream%streamsPerConnection == 0 {
			opened, err := v.Dial()
			if err != nil {
				w.Close()
				return nil, err
			}
			conn = opened
			w.ends = append(w.ends, func() { opened.Close() })
		}
		stream, err := conn.NewStream(w.ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Watch/Watch",
			grpc.ForceCodecV2(wire.RawCodec{}), grpc.WaitForReady(true))
		if err != nil {
			w.Close()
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

func (w *Watchers) send(stream grpc.ClientStream, requests []*pb.WatchCreateRequest) {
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

func (w *Watchers) receive(stream grpc.ClientStream, number int, stamps bool) {
	var delays []time.Duration
	defer func() { w.delays[number] = delays }()
	var message []byte
	for {
		if err := stream.RecvMsg(&message); err != nil {
			w.failed(fmt.Errorf("a watch ended: %w", err))
			return
		}
		a, err := wire.ParseWatchAnswer(message)
		if err == nil && a.Canceled {
			err = fmt.Errorf("a watch was cancelled: %q", message)
		}
		if err != nil {
			w.failed(err)
			return
		}
		if stamps && len(a.Last) >= 8 {
			if made := time.Duration(binary.LittleEndian.Uint64(a.Last)); made != 0 {
				delays = append(delays, time.Since(Epoch)-made)
			}
		}
		if a.Created {
			w.created.Add(1)
		}
		w.Events.Add(int64(a.Events))
		if wanted := w.wanted.Load(); wanted > 0 && w.created.Load()+w.Events.Load() >= wanted {
			select {
			case w.enough <- struct{}{}:
			default:
			}
		}
	}
}

// Await waits until all watches are open and this number of events has arrived.
func (w *Watchers) Await(events int) error {
	wanted := int64(w.number + events)
	w.wanted.Store(wanted)
	for w.created.Load()+w.Events.Load() < wanted {
		select {
		case <-w.enough:
		case <-w.ctx.Done():
			return context.Cause(w.ctx)
		case <-time.After(WatchTimeout):
			return fmt.Errorf("%d of %d watches are open and %d of %d events came",
				w.created.Load(), w.number, w.Events.Load(), events)
		}
	}
	return nil
}

// WatchTimeout is the time limit for events.
const WatchTimeout = 5 * time.Minute

// Close ends the watches and returns the delays.
func (w *Watchers) Close() []time.Duration {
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
