package rows

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/bench/load"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// A storeMeasurement measures a member that has a number of keys.
type storeMeasurement func(context.Context, *trial, *launch.Member, int) ([]figure, error)

// alone returns a row that performs one measurement with a filled store.
func alone(look storeMeasurement) func(context.Context, *trial) ([]figure, error) {
	return func(ctx context.Context, t *trial) ([]figure, error) {
		v, err := t.filled(ctx, t.scale.keys())
		if err != nil {
			return nil, err
		}
		defer v.Kill()
		figures, err := look(ctx, t, v, t.scale.keys())
		if err != nil {
			return nil, err
		}
		return figures, v.Stop(syscall.SIGTERM)
	}
}

// tailPuts exceeds the number of entries that etcd keeps before it makes a snapshot and discards
// them.
const tailPuts = 20_000

// memory measures the memory of a server after the load and after reads of all keys.
func memory(ctx context.Context, t *trial, v *launch.Member, keys int) ([]figure, error) {
	// Both systems keep the end of the log in memory, so fill it with small writes.
	if _, err := load.Overwrites(200, min(keys, tailPuts), keys).Run(ctx, v); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	if _, err := usage.Settle(ctx, v.Pid(), t.scale.Settle); err != nil {
		return nil, err
	}
	loaded, err := usage.ResidentBytes(v.Pid())
	if err != nil {
		return nil, err
	}
	// The reads end with the time limit. The server may report that first, which is no failure.
	reading, cancel := context.WithTimeout(ctx, t.scale.Reading)
	defer cancel()
	if _, err := load.Gets(20, load.Endless, keys, false).Run(reading, v); err != nil && reading.Err() == nil &&
		status.Code(err) != codes.DeadlineExceeded {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	read, err := usage.ResidentBytes(v.Pid())
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "RSS after load", unit: "MiB", value: float64(loaded) / (1 << 20)},
		{metric: "RSS after reads", unit: "MiB", value: float64(read) / (1 << 20)},
	}, nil
}

// restart measures the time from the start of the program until a key is read, after a graceful
// stop and after kill -9 under full write load.
func restart(ctx context.Context, t *trial, v *launch.Member, keys int) ([]figure, error) {
	if err := v.Stop(syscall.SIGTERM); err != nil {
		return nil, err
	}
	clean, err := load.StartAgain(ctx, v)
	if err != nil {
		return nil, err
	}
	writing, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := load.Overwrites(100, load.Endless, keys).Run(writing, v)
		ended <- err
	}()
	select {
	case err := <-ended:
		return nil, fmt.Errorf("the load ended before the kill: %w", err)
	case <-time.After(max(t.scale.Reading/12, time.Second)):
	}
	if err := v.Stop(syscall.SIGKILL); err != nil {
		return nil, err
	}
	if err := <-ended; err == nil {
		return nil, errors.New("the load did not notice that the server was killed")
	}
	killed, err := load.StartAgain(ctx, v)
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: "after a clean stop", unit: "s", value: clean.Seconds()},
		{metric: "after kill -9", unit: "s", value: killed.Seconds()},
	}, nil
}

// fewKeys is the size of the store with which a large one is compared.
const fewKeys = 10_000

// growth overwrites random keys in a small store and in the large one, and compares the CPU time of
// a put, including the background work.
func growth(ctx context.Context, t *trial, large *launch.Member, keys int) ([]figure, error) {
	beside := *t
	beside.dir = filepath.Join(t.dir, "few")
	if err := os.MkdirAll(beside.dir, 0o700); err != nil {
		return nil, err
	}
	small, err := beside.filled(ctx, fewKeys)
	if err != nil {
		return nil, err
	}
	defer small.Kill()
	few, err := t.overwritten(ctx, small, fewKeys)
	if err != nil {
		return nil, err
	}
	many, err := t.overwritten(ctx, large, keys)
	if err != nil {
		return nil, err
	}
	resident, err := usage.ResidentBytes(large.Pid())
	if err != nil {
		return nil, err
	}
	return []figure{
		{metric: fmt.Sprintf("cpu/put at %d keys", fewKeys), unit: "µs", value: few},
		{metric: "cpu/put at many keys", unit: "µs", value: many},
		{metric: "many against few", unit: "x", value: many / few},
		{metric: "RSS after overwrites", unit: "MiB", value: float64(resident) / (1 << 20)},
	}, nil
}

// overwritten returns the CPU time of a put in a store after a warm-up.
func (t *trial) overwritten(ctx context.Context, v *launch.Member, keys int) (float64, error) {
	l := load.Overwrites(100, t.scale.Overwrites, keys)
	if err := t.warm(ctx, v, l); err != nil {
		return 0, err
	}
	c, err := t.cost(ctx, v, l)
	return c.perOperation, err
}

// large performs all measurements with ten times as many keys. There is a time limit for writing
// them.
func large(ctx context.Context, t *trial) ([]figure, error) {
	keys := t.scale.Many
	if t.scale.Given > 0 {
		keys = t.scale.Given
	}
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	loading, cancel := context.WithTimeout(ctx, t.scale.Loading)
	defer cancel()
	filled, err := load.FillInOrder(keys).Run(loading, v)
	if err != nil && ctx.Err() == nil && loading.Err() != nil {
		return []figure{{metric: loadMetric, unit: "s", value: t.scale.Loading.Seconds(),
			open: fmt.Sprintf("%s took in %d of %d keys in %v", t.system.Name, len(filled.Latencies)*load.KeysTogether,
				keys, t.scale.Loading)}}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, v.LogTail())
	}
	figures := []figure{{metric: loadMetric, unit: "s", value: filled.Wall.Seconds()}}
	for _, look := range []storeMeasurement{memory, growth, restart} {
		some, err := look(ctx, t, v, keys)
		if err != nil {
			return nil, err
		}
		figures = append(figures, some...)
	}
	return figures, v.Stop(syscall.SIGTERM)
}

// loadMetric is the metric for the time to fill a store.
const loadMetric = "load"
