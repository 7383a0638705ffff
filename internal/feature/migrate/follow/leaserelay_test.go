package follow

import (
	"math/rand/v2"
	"testing"
	"time"

	"holdfast/internal/feature/migrate/source"
)

// TestStragglers plays a source, a leader and a client on a clock of its own. A lease that the client renews at the source does not end
// here, one that nobody renews does, and none runs out at the source (W7).
func TestStragglers(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 7))
		ttl := time.Duration(2+r.IntN(1<<r.IntN(8))) * time.Second
		period := max(ttl/5+time.Duration(r.Int64N(int64(ttl*3/10))), time.Second)
		now := time.Unix(1000, 0)
		leaves := now.Add(time.Duration(r.Int64N(int64(10 * ttl))))
		renews := now.Add(time.Duration(r.Int64N(int64(period))))
		endsThere, endsHere := now.Add(ttl), now.Add(ttl)
		pass := func(d time.Duration) {
			for now = now.Add(d); renews.Before(now) && renews.Before(leaves); renews = renews.Add(period) {
				endsThere = renews.Add(ttl)
			}
		}
		delay := func() time.Duration { return time.Duration(r.Int64N(int64(20 * time.Millisecond))) }
		l := &sourceLease{WatchedLease: source.WatchedLease{TTL: ttl}}
		for ; now.Before(endsHere); pass(leaseTick) {
			if now.After(endsThere) || now.After(leaves.Add(2*ttl+leaseClosely)) {
				t.Fatalf("seed %d: %v after the client has left, a lease of %v has %v here and %v there", seed, now.Sub(leaves), ttl, endsHere.Sub(now), endsThere.Sub(now))
			}
			if !l.due(now, endsHere) {
				continue
			}
			asked := now
			pass(delay())
			left := endsThere.Sub(now).Truncate(time.Second)
			pass(delay())
			here, there := l.observe(leaseSample{asked, now, left, ttl, 1}, 150*time.Millisecond)
			if there {
				asked = now
				pass(delay())
				endsThere = now.Add(ttl)
				pass(delay())
				l.recordRenewal(asked, now, 1)
			}
			if here {
				endsHere = now.Add(ttl)
			}
		}
		if renews.Before(leaves) {
			t.Fatalf("seed %d: a lease of %v has ended here, although its client renews it every %v", seed, ttl, period)
		}
	}
}
