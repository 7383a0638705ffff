package rows

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"holdfast/bench/stats"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// floodResult is what a flood has done to a light client.
type floodResult struct {
	waits    []time.Duration // of its puts
	failure  error           // the first one of a put
	after    time.Duration   // of a put right after the exit of the flood, at most lightTimeout
	accepted int64           // calls of the flood that have succeeded
}

// besideFloods measures a light client beside each flood, with one member and with three. It fails if the light client
// of Holdfast gets an error. For etcd, a failed put counts with the time until its failure.
func besideFloods(ctx context.Context, t *trial) (figures []figure, err error) {
	for _, members := range []int{1, systems.ClusterSize} {
		for _, f := range t.scale.Careless.floods(members) {
			scene := f.scene(members)
			r, err := t.besideFlood(ctx, f, members)
			if t.system.Ours {
				err = cmp.Or(err, r.failure)
			}
			if err != nil {
				return nil, fmt.Errorf("beside %s: %w", scene, err)
			}
			figures = append(figures,
				figure{metric: "p99 beside " + scene, unit: "ms",
					value: stats.Milliseconds(stats.Percentile(r.waits, 0.99))},
				figure{metric: "put after " + scene, unit: "ms", value: stats.Milliseconds(r.after)})
		}
	}
	return figures, nil
}

// scene returns the name of the flood in the figures.
func (f flood) scene(members int) string { return fmt.Sprintf("%s, cluster of %d", f.name, members) }

// floods returns the scenes for a cluster. Each starts its own, so a scale for tests runs few of them.
func (s carelessScale) floods(members int) []flood {
	if s.Keys < scannedKeys && members > 1 {
		return floods[:1]
	}
	return floods
}

// besideFlood runs one scene on a new cluster, because a server may need minutes to recover from a flood.
func (t *trial) besideFlood(ctx context.Context, f flood, members int) (r floodResult, err error) {
	scene := *t
	if scene.dir, err = os.MkdirTemp(t.dir, "flood"); err != nil {
		return r, err
	}
	defer os.RemoveAll(scene.dir)
	c, err := launch.StartCluster(ctx, scene.config(members))
	if err != nil {
		return r, err
	}
	defer c.Close()
	light, err := c.Members[0].Dial()
	if err != nil {
		return r, err
	}
	defer light.Close()
	if f.scans {
		filler := carelessClient{conn: light}
		filler.Keys = t.scale.Careless.shrunk(scannedKeys)
		if err := filler.fillMany(ctx); err != nil {
			return r, err
		}
	}
	if _, err := lightPut(ctx, light); err != nil {
		return r, err
	}
	stop, err := f.start(ctx, c.Members, t.scale.Careless)
	if err != nil {
		return r, err
	}
	r.waits, r.failure = lightPuts(ctx, c.Members[0], t.scale.Careless.Lasting)
	r.accepted = stop()
	r.after, err = lightPut(ctx, light)
	r.failure = cmp.Or(r.failure, err)
	return r, nil
}

// shrunk returns a size of a flood at this scale. Only scales for tests have fewer than scannedKeys keys.
func (s carelessScale) shrunk(full int) int { return max(1, full*min(s.Keys, scannedKeys)/scannedKeys) }

// start spreads the flood over all members, as clientv3 does. stop ends it like the exit of its process.
func (f flood) start(ctx context.Context, members []*launch.Member, s carelessScale) (stop func() int64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var conns []*grpc.ClientConn
	var running sync.WaitGroup
	var accepted atomic.Int64
	stop = func() int64 {
		for _, conn := range conns {
			conn.Close()
		}
		cancel()
		running.Wait()
		return accepted.Load()
	}
	for i := range s.shrunk(f.connections) * len(members) {
		conn, err := members[i%len(members)].Dial()
		if err != nil {
			stop()
			return nil, err
		}
		conns = append(conns, conn)
	}
	for caller := range s.shrunk(f.callers) {
		running.Go(func() {
			for ctx.Err() == nil {
				if f.call(ctx, conns[caller%len(conns)], caller) == nil {
					accepted.Add(1)
				} else {
					time.Sleep(20 * time.Millisecond)
				}
			}
		})
	}
	return stop, nil
}
