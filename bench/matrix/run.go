package matrix

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/faults"
	"holdfast/bench/load"
	"holdfast/internal/testkit/launch"
)

// A scene is a fault with its course in time.
type scene struct {
	fault     launch.Fault
	course    course
	workload  clientSet
	spends    bool          // a client writes more than the full disk has left
	damages   bool          // the fault damages a file
	apiserver bool          // kube-apiserver is among the clients
	aftermath time.Duration // from the end of the fault to the count of leases
	patience  time.Duration // how long a watch may take for the last event
}

// A course says how long a fault lasts, and how often.
type course struct {
	name  string
	lasts time.Duration
	times int
}

// flapPause is the time between the repetitions of a fault.
const flapPause = 2 * time.Second

var (
	longCourse = course{"15s", 15 * time.Second, 1}
	courses    = []course{
		{"0.5s", 500 * time.Millisecond, 1}, {"2.5s", 2500 * time.Millisecond, 1}, longCourse,
		{"flapping", 2 * time.Second, 5},
	}
)

func (s scene) String() string {
	return strings.TrimSpace(s.fault.Name + " " + s.course.name + " " + string(s.workload))
}

// harm is what one client has suffered in one run.
type harm [len(harmNames)]int

const (
	failedCalls = iota
	lostLeases
	deadWatches // ended or silent
	wrongReads  // of a damaged member
)

var harmNames = [...]string{"failed calls", "lost leases", "dead watches", "wrong reads"}

// storedKeys is the number of keys that are written before a fault of the store.
const storedKeys = 2000

// clientsLog names the log to which all clients of a run append.
const clientsLog = "clients"

// A matrixRun is one system with all clients in one scene.
type matrixRun struct {
	dir      string
	cluster  *launch.Cluster
	programs []func()         // each kills a proxy or a client
	judge    *clientv3.Client // of a member without the fault, if there is one
	hit      *launch.Member   // the member of the clients with one endpoint
	clients  []string         // those with a lasting lease and watches
	user     string           // as whom new clients log in; "" without authentication
	log      *os.File
}

// run plays the scene on a new cluster in a network of its own, and returns the harm by client. holdfast is the
// program for grpc-proxy.
func (s scene) run(ctx context.Context, on launch.Server, dir, holdfast string) (_ map[string]harm, err error) {
	r := &matrixRun{dir: dir}
	r.log, err = os.OpenFile(filepath.Join(dir, clientsLog+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer r.log.Close()
	var result map[string]harm
	config := launch.Config{Server: on, Size: s.fault.Size, Dir: dir, Hardware: launch.Hardware{Isolated: true}}
	err = faults.WithCluster(ctx, config, s.fault, storedKeys, func(c *launch.Cluster) (err error) {
		defer func() {
			for _, kill := range r.programs {
				kill()
			}
		}()
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		defer time.AfterFunc(2*load.StartTimeout, stop).Stop() // a deadline would reach the members with each stream
		r.cluster = c
		if err := r.prepare(ctx, s, holdfast); err != nil {
			return err
		}
		before := r.said()
		if err := r.play(ctx, s); err != nil {
			return err
		}
		result, err = r.count(ctx, s, before)
		return err
	})
	return result, err
}

// prepare starts the clients, and then compacts the history.
func (r *matrixRun) prepare(ctx context.Context, s scene, holdfast string) (err error) {
	members := r.cluster.Members
	r.hit = members[s.fault.Hits]
	if s.damages {
		// The damaged member is replaced on every system, so a client with no other endpoint would show nothing.
		r.hit = members[0]
	}
	if r.judge, err = r.connect(ctx, members[len(members)-1].Client); err == nil && s.apiserver {
		err = r.startAPIServer(ctx, r.hit)
	}
	if err == nil && s.workload == withPassword {
		err = r.enableAuth(ctx)
	}
	switch {
	case err != nil:
	case s.workload == libraries:
		r.clients, err = matrixClients, r.startClients(ctx, holdfast)
	default:
		r.clients, err = recipeSessions, r.startRecipes(ctx)
	}
	if err != nil {
		return err
	}
	if !r.await(ctx, 2*time.Minute, "ready", "served") {
		return fmt.Errorf("not all clients have started; their lines begin with %v", r.said())
	}
	put, err := r.judge.Put(ctx, "busy", "")
	// A damaged member ends on every system. After a compaction, that would cancel each quiet watch that is there.
	if err == nil && !s.damages {
		_, err = r.judge.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())
	}
	go every(ctx, callInterval, func(n int) {
		// Only such a key shows that a store stalls.
		unread := clientv3.OpPut(string(load.KeyOf(n)), "", clientv3.WithPrevKV())
		_, _ = r.judge.Txn(ctx).Then(clientv3.OpPut("busy", ""), unread).Commit()
	})
	pause(ctx, time.Second)
	if r.user != "" {
		return err // level does not log in
	}
	return errors.Join(err, r.cluster.Level(ctx))
}

// play begins and ends the fault, and waits for its consequences.
func (r *matrixRun) play(ctx context.Context, s scene) error {
	for range s.course.times {
		heal, err := faults.Begin(ctx, r.cluster, s.fault)
		if err != nil {
			return err
		}
		if s.spends {
			go r.spendDisk(ctx)
		}
		over := time.Now().Add(s.course.lasts)
		if s.damages {
			err = r.readDamaged(ctx, r.cluster.Members[s.fault.Hits])
		}
		pause(ctx, time.Until(over))
		if err := errors.Join(err, heal()); err != nil {
			return err
		}
		pause(ctx, flapPause)
	}
	pause(ctx, s.aftermath-flapPause)
	return ctx.Err()
}

// spendDisk writes twice what a full disk has left, so that Holdfast's member stops taking entries and etcd's exits.
func (r *matrixRun) spendDisk(ctx context.Context) {
	value := make([]byte, 250_000)
	for range 80 {
		_, _ = rand.Read(value)                        // it never fails
		_, _ = r.judge.Put(ctx, "bulk", string(value)) // only the clients are measured
		pause(ctx, 100*time.Millisecond)
	}
}

// count returns the harm since the clients had said before.
func (r *matrixRun) count(ctx context.Context, s scene, before map[string]int) (map[string]harm, error) {
	said := r.said()
	for _, key := range append([]string{patroniKey}, watchedKeys...) {
		if _, err := r.judge.Put(ctx, key, "last"); err != nil {
			return nil, fmt.Errorf("write after the fault: %w", err)
		}
	}
	failed := func(name string) int { return said[name+" failed"] - before[name+" failed"] }
	r.await(ctx, s.patience, watchedKeys...)
	result, last := map[string]harm{}, r.said()
	for _, name := range r.clients {
		lost, err := r.countLostLeases(ctx, name, last)
		if err != nil {
			return nil, err
		}
		h := harm{failedCalls: failed(name), lostLeases: lost}
		for _, key := range watchedKeys {
			if last[name+" "+key] == 0 {
				h[deadWatches]++
			}
		}
		if s.damages && name == neverReconnects {
			h[deadWatches] = 0
		}
		result[name] = h
	}
	if s.workload != libraries {
		for _, p := range recipes {
			if last[p.name+" served"] == 0 {
				return nil, fmt.Errorf("the client %s was never served", p.name)
			}
			result[p.name] = harm{failedCalls: failed(p.name), lostLeases: last[p.name+" lost"]}
		}
	}
	if s.damages {
		result[damageReader] = harm{wrongReads: last[damageReader+" wrong"]}
	}
	if s.apiserver {
		result[apiserverClient] = harm{failedCalls: failed(apiserverClient)}
	}
	return result, nil
}

// said counts the clients' lines by their first two words.
func (r *matrixRun) said() map[string]int {
	log, _ := os.ReadFile(r.log.Name()) // without it, no client becomes ready
	counts := map[string]int{}
	for line := range strings.Lines(string(log)) {
		if words := strings.Fields(line); len(words) >= 2 {
			counts[words[0]+" "+words[1]]++
		}
	}
	return counts
}

// await reports whether all clients say the words in time.
func (r *matrixRun) await(ctx context.Context, limit time.Duration, words ...string) bool {
	for began := time.Now(); time.Since(began) < limit && ctx.Err() == nil; pause(ctx, callInterval) {
		said := r.said()
		if !slices.ContainsFunc(r.clients, func(name string) bool {
			return slices.ContainsFunc(words, func(word string) bool { return said[name+" "+word] == 0 })
		}) {
			return true
		}
	}
	return false
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
