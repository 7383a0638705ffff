package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/ledger"
)

// keyLedger fills the disks of a volumeCluster with groups of keys, removes them, and knows what must exist. It writes
// no key twice.
type keyLedger struct {
	*volumeCluster
	groups               []*keyGroup
	keyBytes, valueBytes int // the greatest sizes
	noise                *rand.ChaCha8
	removals             sync.WaitGroup
	stopRenewals         func()
}

// keyGroup is the keys with one prefix. They have one lease or none, and end together.
type keyGroup struct {
	prefix       string
	lease        clientv3.LeaseID
	acknowledged ledger.Keys
	unanswered   map[string]bool // these keys may exist too
	expires      atomic.Bool     // its lease is no longer renewed
	doomed       bool            // a deletion without an answer may have removed it
}

const (
	groupsPrefix = "/groups/"
	groupTTL     = 5 // seconds
	// fullAfter is how long writes must be refused before a disk counts as full. A truncation of the log may end an
	// alarm.
	fullAfter = 3 * time.Second
)

// newKeyLedger draws the sizes of keys and values, the number of groups, and which of them have a lease. Most draws
// have long keys and short values, because their deletion takes the most space.
func newKeyLedger(c *volumeCluster) *keyLedger {
	between := func(low, high float64) int { return int(low * math.Pow(high/low, c.random.Float64())) }
	l := &keyLedger{volumeCluster: c, keyBytes: between(200, 4000), valueBytes: between(1, 200)}
	l.noise = rand.NewChaCha8([32]byte{byte(c.random.Uint32()), byte(c.random.Uint32())})
	if c.random.IntN(4) == 0 {
		l.keyBytes, l.valueBytes = between(16, 1000), between(1000, 100_000)
	}
	leasedShare := c.random.Float64() * 1.5
	for i := range between(1, 50) {
		g := &keyGroup{prefix: fmt.Sprint(groupsPrefix, i, "/")}
		g.acknowledged, g.unanswered = ledger.Keys{}, map[string]bool{}
		if l.groups = append(l.groups, g); c.random.Float64() < leasedShare {
			c.until("grant a lease", func(ctx context.Context) error {
				r, err := c.client.Grant(ctx, groupTTL)
				if err == nil {
					g.lease = r.ID
				}
				return err
			})
		}
	}
	c.t.Logf("%d groups, a share of %.2f with leases; keys of up to %d bytes, values of up to %d",
		len(l.groups), min(leasedShare, 1), l.keyBytes, l.valueBytes)
	l.keepLeases()
	return l
}

// keepLeases renews each lease until it is to expire. It ignores errors: the ledger allows that a lease ends early.
func (l *keyLedger) keepLeases() {
	ctx, cancel := context.WithCancel(context.Background())
	var renewals sync.WaitGroup
	l.stopRenewals = func() { cancel(); renewals.Wait() }
	l.t.Cleanup(l.stopRenewals)
	for _, g := range l.groups {
		if lease := g.lease; lease != 0 {
			renewals.Go(func() {
				for tick := time.Tick(time.Second); ctx.Err() == nil && !g.expires.Load(); <-tick {
					soon, cancel := context.WithTimeout(ctx, time.Second)
					_, _ = l.client.KeepAliveOnce(soon, lease)
					cancel()
				}
			})
		}
	}
}

// randomBytes returns between half of most and most bytes that do not compress.
func (l *keyLedger) randomBytes(most int) string {
	b := make([]byte, most-l.random.IntN(most/2+1))
	_, _ = l.noise.Read(b) // never fails
	return string(b)
}

// write puts new keys into a random group, and records the outcome. It reports whether they were refused for lack of
// space.
func (l *keyLedger) write(keys int) (refused bool) {
	l.until("write", func(ctx context.Context) error {
		g := l.groups[l.random.IntN(len(l.groups))]
		var puts []clientv3.Op
		for range keys {
			key := g.prefix + l.randomBytes(l.keyBytes)
			puts = append(puts, clientv3.OpPut(key, l.randomBytes(l.valueBytes), clientv3.WithLease(g.lease)))
		}
		r, err := l.client.Txn(ctx).Then(puts...).Commit()
		if refused = errors.Is(err, rpctypes.ErrNoSpace); refused {
			return nil
		}
		if errors.Is(err, rpctypes.ErrLeaseNotFound) { // the machine was too busy to renew it
			g.lease = 0
			clear(g.acknowledged)
			return err
		}
		for _, put := range puts {
			if err == nil {
				g.acknowledged.Put(string(put.KeyBytes()), put.ValueBytes(), r.Header.Revision)
			} else {
				g.unanswered[string(put.KeyBytes())] = true
			}
		}
		return err
	})
	return refused
}

// fill writes until the refusals last, with a kill on the way. It then writes single keys, which the allowance for
// small writes may accept.
func (l *keyLedger) fill() {
	perRequest := min(max(200_000/(l.keyBytes+l.valueBytes), 2), 128)
	killAt := l.random.IntN(100)
	for accepted, last := 0, time.Now(); ; {
		if refused := l.write(perRequest); refused && time.Since(last) > fullAfter {
			break
		} else if refused {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		if accepted++; accepted == killAt {
			l.killOne(0)
		}
		last = time.Now()
	}
	for i := 0; i < 200 && !l.write(1); {
		i++
	}
	keys := 0
	for _, g := range l.groups {
		keys += len(g.acknowledged)
	}
	l.t.Logf("%d keys have filled the disks; the first has %d bytes free", keys, l.free(0))
	if keys == 0 {
		l.t.Fatal("no key was accepted")
	}
}

// deleteAllOnce sends one request that deletes all groups, whatever becomes of it.
func (l *keyLedger) deleteAllOnce() {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()
	_, err := l.client.Delete(ctx, groupsPrefix, clientv3.WithPrefix())
	for _, g := range l.groups {
		if g.doomed = true; err == nil {
			clear(g.acknowledged)
			clear(g.unanswered)
		}
	}
}

// beginRemoval lets all groups end at once: by one request, or each by a deletion, a revocation or the expiry of its
// lease. It does not wait for answers.
func (l *keyLedger) beginRemoval() {
	send := func(request func(context.Context) error) {
		l.removals.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
			defer cancel()
			if err := request(ctx); errors.Is(err, rpctypes.ErrNoSpace) {
				l.t.Errorf("a deletion was refused: %v", err)
			}
		})
	}
	remove := func(prefix string) {
		send(func(ctx context.Context) error {
			_, err := l.client.Delete(ctx, prefix, clientv3.WithPrefix())
			return err
		})
	}
	l.t.Cleanup(l.removals.Wait)
	if l.random.IntN(3) == 0 {
		remove(groupsPrefix)
		return
	}
	for _, g := range l.groups {
		switch {
		case g.lease == 0:
			remove(g.prefix)
		case l.random.IntN(4) == 0:
			send(func(ctx context.Context) error {
				_, err := l.client.Revoke(ctx, g.lease)
				return err
			})
		default:
			g.expires.Store(true)
		}
	}
}

// completeRemoval waits until the leases have expired, and repeats the requests that a kill has lost.
func (l *keyLedger) completeRemoval() {
	l.stopRenewals()
	l.removals.Wait()
	for _, g := range l.groups {
		l.until("remove "+g.prefix, func(ctx context.Context) error {
			if g.lease == 0 {
				_, err := l.client.Delete(ctx, g.prefix, clientv3.WithPrefix())
				return err
			}
			ended, err := l.leaseEnded(ctx, g)
			if err == nil && !ended {
				err = errors.New("its lease does not expire")
			}
			return err
		})
		clear(g.acknowledged)
		clear(g.unanswered)
	}
}

// leaseEnded reports whether a group had a lease that is gone. The list still has a lease whose expiry is postponed.
func (l *keyLedger) leaseEnded(ctx context.Context, g *keyGroup) (bool, error) {
	list, err := l.client.Leases(ctx)
	if err != nil {
		return false, err
	}
	for _, lease := range list.Leases {
		if lease.ID == g.lease {
			return false, nil
		}
	}
	return g.lease != 0, nil
}

// verify checks that each member has exactly the keys of the ledger. A group may be missing as a whole if its lease has
// ended or it is doomed.
func (l *keyLedger) verify() {
	l.t.Helper()
	for _, m := range l.Members {
		if m == l.away {
			continue
		}
		through := client(l.t, m.ClientURL())
		for _, g := range l.groups {
			var wrong error
			l.until("read "+g.prefix+" at "+m.Name, func(ctx context.Context) error {
				r, err := through.Get(ctx, g.prefix, clientv3.WithPrefix())
				if err != nil {
					return err
				}
				stored := ledger.Keys{}
				for _, kv := range r.Kvs {
					stored.Put(string(kv.Key), kv.Value, kv.ModRevision)
				}
				maps.DeleteFunc(stored, func(key string, _ ledger.Version) bool { return g.unanswered[key] })
				if wrong = g.acknowledged.CheckEqual(stored); wrong == nil || len(r.Kvs) > 0 {
					return nil
				}
				ended, err := l.leaseEnded(ctx, g)
				if ended || g.doomed {
					wrong = nil
				}
				return err
			})
			if wrong != nil {
				l.t.Fatalf("%s, group %s: %.300q", m, g.prefix, wrong.Error())
			}
		}
	}
}
