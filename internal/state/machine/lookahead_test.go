package machine

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/mvcc"
)

// TestLookahead runs random commands about a few leases through a Lookahead and, with a random
// delay, through the machine. Every decided TTL must be the machine's, and a lease that no
// unapplied command can end must be decided.
func TestLookahead(t *testing.T) {
	const steady = ident.LeaseID(9) // is renewed in time, and is named by expiries all the same
	decided, undecided := 0, 0
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		r := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{})
		r.do(&command.VersionRaise{Version: FollowVersion})
		r.do(&command.LeaseGrant{ID: steady, TTL: 2})
		id := func() ident.LeaseID { return ident.LeaseID(rng.IntN(4)) }
		random := func() any {
			switch n := rng.IntN(100); {
			case n < 20:
				return &command.LeaseGrant{ID: id(), TTL: []int64{0, 1, 2, command.MaxLeaseTTL + 1}[rng.IntN(4)]}
			case n < 25:
				return &command.LeaseRevoke{ID: id()}
			case n < 60:
				return &command.LeaseExpire{IDs: []ident.LeaseID{id(), steady, id()}}
			case n < 63 && seed%2 == 1:
				return &command.Follow{Op: []command.FollowOp{command.RaiseFence, command.LowerFence}[rng.IntN(2)], Fence: 5}
			}
			return &command.Put{Key: []byte("a"), Lease: id()}
		}
		l := r.Lookahead(testLocal)
		early := map[uint64][]byte{}
		var log [][]byte // the entries after r.last
		var now uint64
		for range 500 {
			now += rng.Uint64N(lease.NanosPerSecond)
			entry := command.Entry{Elapsed: now}
			for _, c := range []any{random(), &command.LeaseRenew{IDs: []ident.LeaseID{steady, id()}}, random()} {
				r.sequence++
				entry.Commands = append(entry.Commands, encodeCommand(c))
				entry.Commands[len(entry.Commands)-1].Origin = command.Origin{Member: testLocal.Member, Boot: testLocal.Boot, Sequence: r.sequence}
			}
			log = append(log, command.AppendEntry(nil, &entry))
			for rng.IntN(3) > 0 && l.Next() <= r.last+ident.Index(len(log)) {
				for _, reply := range l.Read(nil, l.Next(), log[l.Next()-r.last-1]) {
					early[reply.Origin.Sequence] = reply.Body
				}
			}
			if rng.IntN(6) > 0 {
				continue
			}
			n := 1 + rng.IntN(len(log))
			replies, _ := r.apply(log[:n]...)
			log = log[n:]
			for _, reply := range replies {
				for i, body := 0, early[reply.Origin.Sequence]; len(body) > 0; i++ {
					got, n := binary.Uvarint(body)
					want, m := binary.Uvarint(reply.Body)
					body, reply.Body = body[n:], reply.Body[m:]
					switch {
					case got == Undecided && i > 0:
						undecided++
					case got != want || reply.Err != nil:
						t.Fatalf("seed %d, command %d, lease %d: the lookahead replied %d, the machine %d, %v", seed, reply.Origin.Sequence, i, got, want, reply.Err)
					default:
						decided++
					}
				}
			}
		}
		r.close(false)
	}
	if decided < 1000 || undecided < 100 {
		t.Errorf("too few cases: %d decided, %d undecided", decided, undecided)
	}
}

// Assured must be exactly the least time that the machine gives a lease after any prefix of the entries.
func TestAssured(t *testing.T) {
	positive := 0
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 2))
		r := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{})
		r.do(&command.LeaseGrant{ID: 1, TTL: 5})
		l := r.UncommittedLookahead()
		var log [][]byte
		var times []uint64
		now := r.Machine.state.Elapsed
		for range 10 {
			var c any = &command.LeaseRenew{IDs: []ident.LeaseID{1}}
			if n := rng.IntN(50); n == 0 {
				c = &command.LeaseRevoke{ID: 1}
			} else if n < 25 {
				c = &command.LeaseExpire{IDs: []ident.LeaseID{1}}
			}
			now += rng.Uint64N(2 * lease.NanosPerSecond)
			entry := command.AppendEntry(nil, &command.Entry{Elapsed: now, Commands: []command.Command{encodeCommand(c)}})
			l.Read(nil, l.Next(), entry)
			log, times = append(log, entry), append(times, now)
		}
		now += rng.Uint64N(2 * lease.NanosPerSecond)
		applied := 1 + rng.IntN(4)
		r.apply(log[:applied]...)
		got := l.Assured(1, now)
		left := func(at uint64) uint64 {
			held, _ := r.Leases().Get(1)
			return held.Deadline - min(held.Deadline, at)
		}
		want := left(times[applied])
		for i := applied; i < len(log); i++ {
			want = min(want, left(times[i]))
			r.apply(log[i])
		}
		if want = min(want, left(now)); uint64(got) != want {
			t.Errorf("seed %d: %d ns are assured, want %d", seed, got, want)
		} else if want > 0 {
			positive++
		}
		r.close(false)
	}
	if positive < 10 || positive > 35 {
		t.Errorf("%d of 40 leases have time left", positive)
	}
}
