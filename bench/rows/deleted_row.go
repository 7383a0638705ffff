package rows

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// A use takes a lock or passes a job through a queue, and so leaves a deleted key. id is positive, and names that key.
type use func(ctx context.Context, c *clientv3.Client, id int64) error

// deletedKeys uses one lock or one queue very often, without a compaction. It compares the records that the member
// visits for the last thousand uses with those for the second thousand.
func deletedKeys(ctx context.Context, t *trial) (figures []figure, err error) {
	increasing := func(n int) int64 { return int64(n + 1) }
	random := func(n int) int64 { return int64(load.PlaceOf(n+1) >> 1) }
	for _, c := range []struct {
		name string
		use  use
		id   func(n int) int64
	}{
		{"locks", lockWithNewSession, increasing},
		{"random locks", lockWithNewSession, random},
		{"jobs", passJob, increasing},
		{"random jobs", passJob, random},
	} {
		some, err := t.useOften(ctx, c.use, c.id)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		for _, f := range some {
			f.metric += ", " + c.name
			figures = append(figures, f)
		}
	}
	return figures, nil
}

// useOften returns the figures of one kind of use on a new member.
func (t *trial) useOften(ctx context.Context, use use, id func(n int) int64) ([]figure, error) {
	const clients = 4
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{v.ClientURL()}})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	window := min(1000, t.scale.Uses/4)
	if _, err := c.Put(ctx, jobKey(id(window/2))+stuckSuffix, ""); err != nil {
		return nil, err
	}
	var records, cpu []float64 // for each use, in each of the phases
	done := 0
	for _, uses := range []int{window, window, t.scale.Uses - 3*window, window} {
		do := func(ctx context.Context, _ load.API, _ *rand.Rand, n int) error { return use(ctx, c, id(done+n)) }
		before, errBefore := scannedRecords(ctx, v)
		spent, errLoad := t.cost(ctx, v, load.Load{Clients: clients, Operations: uses, Do: do})
		after, errAfter := scannedRecords(ctx, v)
		if err := errors.Join(errBefore, errLoad, errAfter); err != nil {
			return nil, err
		}
		records, cpu = append(records, (after-before)/float64(uses)), append(cpu, spent.perOperation)
		done += uses
	}
	return []figure{
		{metric: "cpu/op early", unit: "µs", value: cpu[1]},
		{metric: "cpu/op late", unit: "µs", value: cpu[3]},
		{metric: "records/op late", unit: "records", value: records[3]},
		{metric: "records late against early", unit: "times", value: records[3] / records[1]},
	}, nil
}

// lockWithNewSession takes and releases the lock with a session that has a new lease.
func lockWithNewSession(ctx context.Context, c *clientv3.Client, id int64) error {
	if _, err := clientv3.RetryLeaseClient(c).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 60}); err != nil {
		return err
	}
	session, err := concurrency.NewSession(c, concurrency.WithLease(clientv3.LeaseID(id)), concurrency.WithContext(ctx))
	if err != nil {
		return err
	}
	lock := concurrency.NewMutex(session, "/lock")
	if err = lock.Lock(ctx); err == nil {
		err = lock.Unlock(ctx)
	}
	return errors.Join(err, session.Close())
}

func jobKey(id int64) string { return fmt.Sprintf("/queue/%016x", id) }

// stuckSuffix marks a job that nobody takes. It stays among the deleted ones.
const stuckSuffix = "-stuck"

// passJob adds a job to the queue, and takes the first one that no other client has taken.
func passJob(ctx context.Context, c *clientv3.Client, id int64) error {
	if _, err := c.Put(ctx, jobKey(id), "job"); err != nil {
		return err
	}
	for {
		head, err := c.Get(ctx, "/queue/", clientv3.WithPrefix(), clientv3.WithLimit(2))
		if err != nil {
			return err
		}
		if len(head.Kvs) != 2 { // each client adds a job before it takes one
			return fmt.Errorf("the queue has %d jobs, and should have a stuck one and another", len(head.Kvs))
		}
		job := string(head.Kvs[0].Key)
		if strings.HasSuffix(job, stuckSuffix) {
			job = string(head.Kvs[1].Key)
		}
		if taken, err := c.Delete(ctx, job); err != nil || taken.Deleted == 1 {
			return err
		}
	}
}

// scannedRecords returns how many records the member's reads of ranges have visited.
func scannedRecords(ctx context.Context, v *launch.Member) (float64, error) {
	return usage.Metric(ctx, http.DefaultClient, v.ClientURL(), "holdfast_scanned_records_total")
}
