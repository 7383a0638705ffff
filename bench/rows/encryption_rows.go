package rows

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// startEncryptedPair starts two single members, of which one has an encrypted data directory, and writes keys.
func (t *trial) startEncryptedPair(ctx context.Context, keys int) (*pair, error) {
	file := filepath.Join(t.dir, "master.key")
	if _, err := os.Stat(file); err != nil {
		if out, err := exec.CommandContext(ctx, t.system.Binary, "key", "new", file).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("make a key: %w\n%s", err, out)
		}
	}
	return t.startPair(ctx, 1, keys, func(string) []string { return []string{"--encryption-key", file} })
}

// encryptedCost compares the processor time of a load with a key and without.
func (t *trial) encryptedCost(ctx context.Context, keys int, metric string, l load.Load) ([]figure, error) {
	p, err := t.startEncryptedPair(ctx, keys)
	if err != nil {
		return nil, err
	}
	defer p.kill()
	with, without, err := p.runTogether(ctx, l)
	if err != nil {
		return nil, err
	}
	return against(metric, "µs", with, without,
		func(o turn) float64 { return stats.Microseconds(o.leader) / float64(l.Operations) }), nil
}

func encryptedPuts(ctx context.Context, t *trial) ([]figure, error) {
	return t.encryptedCost(ctx, t.scale.Preload, "cpu/op", load.Overwrites(100, t.scale.Operations, t.scale.Preload))
}

func encryptedWrites(ctx context.Context, t *trial) ([]figure, error) {
	return t.encryptedCost(ctx, 0, "cpu/write", controlPlaneWrites(t.scale.paced(archivedPerSecond)))
}

// encryptedReads compares the stores' sizes, and reading all keys after a restart, when every block must be decrypted.
// The stores have small random values, and pods, which compress well.
func encryptedReads(ctx context.Context, t *trial) ([]figure, error) {
	keys, pods := t.scale.keys(), t.scale.keys()/10
	p, err := t.startEncryptedPair(ctx, keys)
	if err != nil {
		return nil, err
	}
	defer p.kill()
	fill := load.Load{Clients: 20, Operations: pods,
		Do: func(ctx context.Context, kv load.API, _ *rand.Rand, n int) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: kubeobject.Pod.Key(n), Value: kubeobject.Pod.Value(nil, n, 0)})
			return err
		}}
	read := load.Load{Clients: 1, Operations: 1, Do: func(ctx context.Context, kv load.API, _ *rand.Rand, _ int) error {
		request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: pageKeys}
		for left := keys + pods; left > 0; {
			a, err := kv.Conn.List(ctx, request)
			if err != nil {
				return err
			}
			if a.Count != left {
				return fmt.Errorf("%d keys before the end, a page says that there are %d", left, a.Count)
			}
			left, request.Key = left-a.Keys, append(a.Last, 0)
		}
		return nil
	}}
	var turns [2][]turn
	var bytes [2]int64
	for n := range t.scale.Pairs {
		for i, c := range []*launch.Cluster{p.with, p.without} {
			v := c.Members[0]
			if n == 0 {
				if _, err := p.turn(ctx, c, fill); err != nil {
					return nil, err
				}
			}
			if err := v.Stop(syscall.SIGTERM); err != nil {
				return nil, err
			}
			if bytes[i], err = usage.DiskBytes(filepath.Join(v.Dir, "store-1")); err != nil {
				return nil, err
			}
			if _, err := load.StartAgain(ctx, v); err != nil {
				return nil, err
			}
			one, err := p.turn(ctx, c, read)
			if err != nil {
				return nil, err
			}
			turns[i] = append(turns[i], one)
		}
	}
	return append(against("cpu/everything", "ms", turns[0], turns[1],
		func(o turn) float64 { return stats.Milliseconds(o.leader) }),
		figure{metric: "store", unit: "MB", value: float64(bytes[0]) / 1e6},
		figure{metric: "store against without", unit: "x", value: float64(bytes[0]) / float64(bytes[1])}), nil
}
