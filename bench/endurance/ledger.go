package endurance

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/kubeobject"
	"holdfast/internal/testkit/ledger"
)

// A serialLedger has the acknowledged state of the keys with one prefix. One goroutine writes them.
//
// Each write also puts its number into the ledger's serial key, and succeeds only if the previous number is there. So a
// write may be repeated after a timeout, and is still applied once. A watch can tell by the numbers that it has missed
// a write.
type serialLedger struct {
	prefix   string
	serial   int // of the last write
	keys     ledger.Keys
	retained *retainedData
}

// versionOverhead is what the bound allows for each version, beside its key and value.
const versionOverhead = 70

// boundBytes returns the size of a version as the bound counts it.
func boundBytes(key string, valueSize int) int64 {
	return int64(len(key) + valueSize + versionOverhead)
}

func (l *serialLedger) serialKey() string { return l.prefix + "serial" }

// write puts a value, or deletes the key if value is nil. It compares the key's revision, as kube-apiserver does. After
// an error, the caller must repeat the same call.
func (l *serialLedger) write(ctx context.Context, kv clientv3.KV, key string, value []byte) error {
	unchanged := func(key string) clientv3.Cmp {
		return clientv3.Compare(clientv3.ModRevision(key), "=", l.keys[key].Revision)
	}
	change, serial := clientv3.OpPut(key, string(value)), strconv.Itoa(l.serial+1)
	if value == nil {
		change = clientv3.OpDelete(key)
	}
	r, err := kv.Txn(ctx).If(unchanged(key), unchanged(l.serialKey())).
		Then(change, clientv3.OpPut(l.serialKey(), serial)).Else(clientv3.OpGet(l.serialKey())).Commit()
	if err != nil {
		return err
	}
	revision := r.Header.Revision
	if !r.Succeeded {
		// That is right only if an earlier attempt was applied.
		found := r.Responses[0].GetResponseRange().Kvs
		if len(found) == 0 || string(found[0].Value) != serial {
			return fmt.Errorf("%w: write %s does not find %s as acknowledged: %v", errViolation, serial, key, found)
		}
		revision = found[0].ModRevision
	}
	l.serial++
	l.record(key, value, revision)
	l.record(l.serialKey(), []byte(serial), revision)
	return nil
}

func (l *serialLedger) record(key string, value []byte, revision int64) {
	written, obsolete := boundBytes(key, len(value)), int64(0)
	if old, exists := l.keys[key]; exists {
		obsolete = boundBytes(key, old.Size)
	}
	l.keys.Put(key, value, revision)
	if value == nil {
		delete(l.keys, key)
		obsolete += written // the record of the deletion
	}
	l.retained.add(revision, written, obsolete)
}

// verify lists the keys in pages, and compares them with the ledger.
func (l *serialLedger) verify(ctx context.Context, kv clientv3.KV) error {
	stored := ledger.Keys{}
	for from, more := l.prefix, true; more; {
		page, err := kv.Get(ctx, from, clientv3.WithRange(kubeobject.EndOf(l.prefix)), clientv3.WithLimit(50))
		if err != nil {
			return err
		}
		for _, found := range page.Kvs {
			key := string(found.Key)
			if _, twice := stored[key]; twice {
				return fmt.Errorf("%w: %s is listed twice", errViolation, key)
			}
			stored.Put(key, found.Value, found.ModRevision)
			from = key + "\x00"
		}
		more = page.More
	}
	if err := l.keys.CheckEqual(stored); err != nil {
		return fmt.Errorf("%w: %w", errViolation, err)
	}
	return nil
}

// watch watches the keys until ctx ends or the member cancels the watch. Any goroutine may call it.
func (l *serialLedger) watch(ctx context.Context, w clientv3.Watcher) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	var last *mvccpb.KeyValue
	for r := range w.Watch(ctx, l.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV()) {
		if err := r.Err(); err != nil {
			return err
		}
		for _, e := range r.Events {
			if string(e.Kv.Key) != l.serialKey() {
				continue
			}
			if last != nil && e.Kv.Version != last.Version+1 {
				return fmt.Errorf("%w: a watch of %s got write %s after %s",
					errViolation, l.prefix, e.Kv.Value, last.Value)
			}
			last = e.Kv
		}
	}
	return nil
}

// retainedData counts the live data and the uncompacted history of all ledgers. It relies on no size that a member
// reports. It leaves out the few small keys with leases, which makes the bound slightly stricter.
type retainedData struct {
	mu             sync.Mutex
	written, freed int64
	history        []obsoleteBytes
}

// obsoleteBytes are freed by a compaction to their revision.
type obsoleteBytes struct{ revision, bytes int64 }

func (r *retainedData) add(revision, written, obsolete int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written += written
	r.history = append(r.history, obsoleteBytes{revision, obsolete})
}

// compact records the compacted revision. It returns the most that can have been retained since the last call, and
// what has been written in all.
func (r *retainedData) compact(revision int64) (retained, written int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	retained = r.written - r.freed
	r.history = slices.DeleteFunc(r.history, func(o obsoleteBytes) bool {
		if o.revision <= revision {
			r.freed += o.bytes
		}
		return o.revision <= revision
	})
	return retained, r.written
}
