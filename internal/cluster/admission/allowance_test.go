package admission

import (
	"math/rand/v2"
	"testing"
	"time"

	"holdfast/internal/state/command"
)

var renewal = Write{Size: 600} // of a Lease of Kubernetes

// A5 to A7, with offers that lag behind the writes: greedy clients at all members stay within the room, and leave some
// of it to small overwrites.
func TestAllowanceModel(t *testing.T) {
	const size = 1 << 20
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		members := make([]Allowance, 1+2*r.IntN(3))
		offers := make([]Offer, len(members))
		connections, lag := uint64(1), 1+r.IntN(1000)
		herd := r.IntN(2) == 0
		if herd {
			connections = 10_000
		}
		var used int64
		var now time.Duration
		take := func(m int, w Write, connection uint64) bool {
			return members[m].Take(w, connection, offers[m], len(members), now)
		}
		report := func() {
			for m := range offers {
				offers[m] = Offer{Open: true, Disk: Room{size, size - used}}
			}
		}
		for step := range 20_000 {
			if now += 2 * ms; step%lag == 0 {
				report()
			}
			w := Write{Size: r.IntN(8000), Creates: herd}
			if take(r.IntN(len(members)), w, 1+r.Uint64N(connections)) {
				used += DiskCost(w.Size)
			}
		}
		if used < size/4 || used > size*9/10 || !take(0, renewal, 0) {
			t.Fatalf("seed %d: the greedy clients took %d of %d bytes, or a renewal was refused", seed, used, size)
		}
		used = size
		report()
		compactions := 0
		for compactions < 100 && take(0, Write{Size: 80, Compacts: true}, 0) {
			compactions++
		}
		if take(0, renewal, 0) || compactions != maxCompactions {
			t.Fatalf("seed %d: without room, a renewal or %d compactions were accepted", seed, compactions)
		}
		used, now = 0, now+2*settleTime
		if report(); !take(0, Write{Size: MaxWriteBytes, Creates: true}, 1) {
			t.Fatalf("seed %d: freed space has not refilled the share of a connection", seed)
		}
	}
}

func TestWeigh(t *testing.T) {
	put := func(key string, size int) command.Op {
		return command.Op{Put: &command.Put{Key: []byte(key), Value: make([]byte, size)}}
	}
	type ops = []command.Op
	for name, c := range map[string]struct {
		then, otherwise ops
		want            Write
	}{
		"shrinks":       {ops{put("old", 10)}, nil, Write{}},
		"larger branch": {ops{put("old", 5010)}, ops{put("old", 5020)}, Write{Added: 20}},
		"nested":        {ops{{Txn: &command.Txn{Failure: ops{put("new", 5)}}}}, nil, Write{Added: 40, Creates: true}},
		"kept value":    {ops{{Put: &command.Put{Key: []byte("old"), IgnoreValue: true}}}, nil, Write{Added: 5000}},
		"compaction":    {ops{put(compactionKey, 5)}, nil, Write{Compacts: true}},
		"and more":      {ops{put(compactionKey, 5), put("old", 1)}, nil, Write{}},
		"too long":      {ops{put(compactionKey, 500)}, nil, Write{}},
	} {
		payload := command.AppendTxn(nil, &command.Txn{Success: c.then, Failure: c.otherwise})
		got, ok := Weigh(&command.Command{Kind: command.KindTxn, Payload: payload},
			func(key []byte) (int, bool) { return 5000, string(key) != "new" })
		if c.want.Size = len(payload); !ok || got != c.want {
			t.Errorf("%s: %+v, %v", name, got, ok)
		}
	}
	if _, ok := Weigh(&command.Command{Kind: command.KindReplay}, nil); ok {
		t.Error("a migration's command has an allowance")
	}
}

func TestDiskMeter(t *testing.T) {
	var m DiskMeter
	for _, step := range []struct {
		what                           string
		free, written, unflushed, left int64
	}{
		{"the shortage is noticed late", 300, 0, 0, 100},
		{"the disk does not show the writes yet", 300, 60, 30, 40},
		{"a flush of earlier writes", 200, 0, 0, 40},
		{"all is spent", 200, 50, 25, 0},
		{"a compaction", 290, 0, 0, 90},
		{"another program", 105, 0, 0, 5},
	} {
		room := m.Measure(DiskFacts{Reserve: 400, Free: step.free, Written: step.written, Unflushed: step.unflushed})
		if room != (Room{100, step.left}) {
			t.Errorf("%s: %+v", step.what, room)
		}
	}
}
