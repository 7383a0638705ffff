package rows

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/bench/load"
	"holdfast/bench/usage"
)

// eventsTogether is the number of events of a transaction. A request of the generator has less than 32 KiB.
const eventsTogether = 25

// archiveRestore measures the restore of a store from its archive, which has all of it as changes: a gigabyte for a million keys.
func archiveRestore(ctx context.Context, t *trial) ([]figure, error) {
	archive, restored := filepath.Join(t.dir, "archive"), filepath.Join(t.dir, "restored")
	defer os.RemoveAll(archive)
	defer os.RemoveAll(restored)
	one := *t
	one.system = one.system.WithFlags(archiveFlag(archive)...)
	v, err := one.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	keys := t.scale.keys()
	began := time.Now()
	_, err = load.Load{Clients: 20, Operations: keys / eventsTogether,
		Do: func(ctx context.Context, kv load.API, _ *rand.Rand, n int) error {
			txn := &pb.TxnRequest{}
			for i := n * eventsTogether; i < (n+1)*eventsTogether; i++ {
				put := &pb.PutRequest{Key: kubeobject.Event.Key(i),
					Value: kubeobject.Event.Value(nil, i, time.Since(began))}
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			}
			_, err := kv.Txn(ctx, txn)
			return err
		}}.Run(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("fill: %w\n%s", err, v.LogTail())
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	if err := v.Stop(syscall.SIGTERM); err != nil { // the last changes go to the archive
		return nil, err
	}
	if err := os.RemoveAll(v.Dir); err != nil { // the restore needs the room
		return nil, err
	}
	size, err := usage.DiskBytes(archive)
	if err != nil {
		return nil, err
	}
	binary := t.system.Binary
	began = time.Now()
	restore := exec.CommandContext(ctx, binary, "restore", archive, "--data-dir", restored)
	if said, err := restore.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("restore: %w\n%s", err, said)
	}
	took := time.Since(began)
	made, err := usage.DiskBytes(restored)
	if err != nil {
		return nil, err
	}
	millions := float64(keys) / 1e6
	cpu := restore.ProcessState.UserTime() + restore.ProcessState.SystemTime()
	return []figure{
		{metric: "cpu/1,000,000 changes", unit: "s", value: cpu.Seconds() / millions},
		{metric: "time", unit: "s", value: took.Seconds()},
		{metric: "peak memory", unit: "MiB", value: float64(restore.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024},
		{metric: "archive", unit: "MiB", value: float64(size) / (1 << 20)},
		{metric: "new data directory", unit: "MiB", value: float64(made) / (1 << 20)},
	}, nil
}
