package endurance

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"holdfast/bench/chart"
	"holdfast/bench/systems"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

const readingInterval = 2 * time.Second

// An enduranceRun has what was measured of one system.
type enduranceRun struct {
	system    string
	lasting   time.Duration
	megabytes float64
	began     time.Time
	readings  []reading
	events    []chart.Event
	err       error // why the run has ended early, or differs from its ledgers
}

// A reading is the state of a run at one time.
type reading struct {
	at                time.Duration
	retained, written int64 // bytes
	served, failed    int64 // attempts of clients
	members           [systems.ClusterSize]memberReading
}

// A memberReading is zero while its member is stopped.
type memberReading struct {
	store, memory int64 // bytes
	descriptors   int
	cpu           time.Duration // since its start
}

func (r *enduranceRun) restartAt() time.Duration {
	return time.Duration(restartShare * float64(r.lasting))
}

func (r *enduranceRun) waitUntil(ctx context.Context, at time.Duration) error {
	return waitFor(ctx, time.Until(r.began.Add(at)))
}

// note records and prints what happens to the cluster now.
func (r *enduranceRun) note(what string) {
	at := time.Since(r.began).Round(time.Second)
	r.events = append(r.events, chart.Event{At: at, Name: what})
	fmt.Fprintf(os.Stderr, "%s, %v: %s\n", r.system, at, what)
}

// observe takes readings until ctx ends. It fails if a member ends by itself.
func (r *enduranceRun) observe(ctx context.Context, d *deployment, l *enduranceLoad) error {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return d.Network.Dial(ctx, address) }
	web := &http.Client{Timeout: readingInterval,
		Transport: &http.Transport{DialContext: dial, TLSClientConfig: d.identity.Client.Clone()}}
	defer web.CloseIdleConnections()
	var compacted int64
	var compactedAt time.Duration
	return atIntervals(ctx, readingInterval, func() (err error) {
		// During a fault, the last known revision stays. That can only loosen the bound, and not for long.
		switch revision, err := compactedRevision(ctx, web, d.Members[0]); {
		case revision > compacted:
			compacted, compactedAt = revision, time.Since(r.began)
		case time.Since(r.began)-compactedAt > 2*time.Minute:
			return errors.Join(errors.New("no compaction was seen for two minutes"), err)
		}
		now := reading{at: time.Since(r.began), served: l.served.Load(), failed: l.failed.Load()}
		now.retained, now.written = l.retained.compact(compacted)
		for i, v := range d.Members {
			if now.members[i], err = d.read(i); err != nil {
				return fmt.Errorf("%s has ended, or cannot be measured: %w\n%s", v.Name, err, v.LogTail())
			}
		}
		r.readings = append(r.readings, now)
		return nil
	})
}

// compactedRevision reads the compacted revision from a member's metrics.
func compactedRevision(ctx context.Context, web *http.Client, v *launch.Member) (int64, error) {
	revision, err := usage.Metric(ctx, web, v.ClientURL(), "etcd_debugging_mvcc_compact_revision")
	return int64(revision), err
}

// read measures a member from outside.
func (d *deployment) read(member int) (m memberReading, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.stopped[member] {
		return m, nil
	}
	v := d.Members[member]
	// A snapshot in transit is a second store, which the bound does not count. So the largest store counts alone.
	stores, _ := filepath.Glob(filepath.Join(v.Dir, "store-*")) // without a match, the size is 0
	if d.binary == "" {
		stores = []string{filepath.Join(v.Dir, "member", "snap", "db")}
	}
	for _, store := range stores {
		bytes, err := usage.DiskBytes(store)
		if err != nil {
			return m, err
		}
		m.store = max(m.store, bytes)
	}
	if m.store == 0 {
		return m, fmt.Errorf("there is no store in %s", v.Dir)
	}
	if m.memory, err = usage.ResidentBytes(v.Pid()); err != nil {
		return m, err
	}
	if m.cpu, err = usage.CPUTime(v.Pid()); err != nil {
		return m, err
	}
	descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", v.Pid()))
	m.descriptors = len(descriptors)
	return m, err
}

// largest returns the largest store, memory and number of descriptors among the members.
func (r reading) largest() (most memberReading) {
	for _, m := range r.members {
		most.store, most.memory = max(most.store, m.store), max(most.memory, m.memory)
		most.descriptors = max(most.descriptors, m.descriptors)
	}
	return most
}
