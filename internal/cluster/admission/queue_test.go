package admission

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"holdfast/internal/state/command"
)

const ms = time.Millisecond

// client keeps a number of equal writes pending at a member.
type client struct {
	member      int
	demand      command.Demand
	size        int
	cost        time.Duration // of the applier
	concurrency int
	pause       time.Duration // between the beginnings of two writes
	reconnects  bool          // for each write

	pending int
	next    time.Duration
	worked  time.Duration // of the applier
	longest time.Duration // of a write, after the warm-up
}

type write struct {
	Ticket[*write]
	client                   *client
	sent, committed, applied time.Duration
}

const warmUp, runTime = 2 * time.Second, 12 * time.Second

// A link returns when a write is committed that enters the log now.
type link func(now time.Duration, size int) time.Duration

func simulate(roundTrip time.Duration, clients ...*client) {
	simulateOver(func(now time.Duration, _ int) time.Duration { return now + roundTrip }, clients...)
}

// simulateOver runs a model of a cluster: three queues, a log that commits over a link, and one applier.
func simulateOver(commit link, clients ...*client) {
	queues := []*Queue[*write]{NewQueue[*write](), NewQueue[*write](), NewQueue[*write]()}
	var log []*write
	var now, applierFree time.Duration
	var connections uint64
	var load Load
	appendToLog := func(w *write) {
		w.committed = commit(now, w.size)
		applierFree = max(applierFree, w.committed) + w.client.cost
		w.applied, log = applierFree, append(log, w)
	}
	for ; now < runTime; now += ms {
		for ; len(log) > 0 && log[0].applied <= now; log = log[1:] {
			w, c := log[0], log[0].client
			load.Bytes, load.Busy = load.Bytes+int64(c.size), load.Busy+c.cost
			queues[c.member].Observe(load)
			queues[c.member].Applied(&w.Ticket, c.cost, w.committed, now)
			queues[c.member].Remove(&w.Ticket)
			c.pending--
			if now > warmUp {
				c.worked, c.longest = c.worked+c.cost, max(c.longest, now-max(w.sent, warmUp))
			}
		}
		for _, c := range clients {
			for ; c.pending < c.concurrency && now >= c.next; c.pending++ {
				if c.demand.Connection == 0 || c.reconnects {
					connections++
					c.demand.Connection = connections
				}
				w := &write{client: c, sent: now}
				w.Owner, c.next = w, now+c.pause
				if queues[c.member].Add(&w.Ticket, &c.demand, c.size, now) {
					appendToLog(w)
				}
			}
		}
		for _, q := range queues {
			q.Observe(load)
			q.Tick(now)
			for t := q.Next(now); t != nil; t = q.Next(now) {
				appendToLog(t.Owner)
			}
		}
	}
}

var scan = command.Demand{Scans: true}

var floods = map[string]client{
	"large puts":      {size: 1e6, cost: 5 * ms, concurrency: 200},
	"small puts":      {size: 16_000, cost: ms / 10, concurrency: 20_000},
	"scans":           {demand: scan, cost: 30 * ms, concurrency: 64},
	"lock waiters":    {demand: scan, cost: ms, concurrency: 5000},
	"new connections": {demand: scan, cost: 30 * ms, concurrency: 500, reconnects: true},
}

// A1 to A3: light clients of every kind wait little, whether one member is flooded or all.
func TestFloodDelaysItsSender(t *testing.T) {
	for name, flood := range floods {
		for _, members := range []int{1, 3} {
			light := []*client{
				{size: 100, cost: ms / 100, concurrency: 100, pause: 50 * ms},
				{size: 100_000, cost: ms / 2, concurrency: 100, pause: 500 * ms},
				{demand: scan, cost: ms / 10, concurrency: 100, pause: 500 * ms},
			}
			all := slices.Clone(light)
			for flood.member = range members {
				all = append(all, new(flood))
			}
			simulate(2*ms, all...)
			for i, c := range light {
				if c.demand.Scans && flood.reconnects {
					continue // until some of its scans are timed, it looks like one of the herd
				}
				if c.worked == 0 || c.longest > 250*ms {
					t.Errorf("%s at %d members: light client %d waited %v, for work of %v",
						name, members, i, c.longest, c.worked)
				}
			}
		}
	}
}

// A client that is alone keeps the applier busy, also over slow links.
func TestAloneGetsEverything(t *testing.T) {
	for name, flood := range floods {
		for _, roundTrip := range []time.Duration{ms, 200 * ms} {
			c := flood
			simulate(roundTrip, &c)
			if c.worked < (runTime-warmUp)*95/100 {
				t.Errorf("%s, round trip %v: the applier worked %v of %v", name, roundTrip, c.worked, runTime-warmUp)
			}
		}
	}
}

// A client that is alone gets the whole cluster back when a link becomes slow during its flood.
func TestLinkBecomesSlow(t *testing.T) {
	c := floods["large puts"]
	simulateOver(func(now time.Duration, _ int) time.Duration {
		if now < warmUp {
			return now + ms
		}
		return now + 150*ms
	}, &c)
	if c.worked < (runTime-warmUp)*2/3 {
		t.Errorf("the applier worked %v of %v", c.worked, runTime-warmUp)
	}
}

// The same holds when the link slows down in steps, and for a client that spreads its writes over all members.
func TestLinkSlowsInSteps(t *testing.T) {
	for _, scene := range []struct {
		flood string
		last  time.Duration
	}{{"lock waiters", 250 * ms}, {"lock waiters", 400 * ms}, {"large puts", 400 * ms}} {
		for _, members := range []int{1, 3} {
			var all []*client
			flood := floods[scene.flood]
			for flood.member = range members {
				all = append(all, new(flood))
			}
			late := 0 // writes that enter the log in the last two seconds
			simulateOver(func(now time.Duration, _ int) time.Duration {
				switch {
				case now < 500*ms:
					return now + ms
				case now < 3*time.Second:
					return now + 80*ms
				case now >= runTime-2*time.Second:
					late++
				}
				return now + scene.last
			}, all...)
			if worked := time.Duration(late) * flood.cost; worked < 1500*ms {
				t.Errorf("%v at %d members: the applier got %v of work in 2 s", scene, members, worked)
			}
		}
	}
}

// The backlog stays short in a cluster that is four times slower than expected, with floods at all members.
func TestSlowCluster(t *testing.T) {
	all := []*client{{size: 100, cost: ms / 100, concurrency: 100, pause: 50 * ms}}
	for member := range 3 {
		all = append(all, &client{member: member, size: 1e6, cost: 20 * ms, concurrency: 200})
	}
	if simulate(2*ms, all...); all[0].longest > 150*ms {
		t.Errorf("the light client waited %v", all[0].longest)
	}
}

// Floods that begin one after the other at three members do not keep raising each other's windows over a narrow link.
// Each takes the backlog of the earlier ones for the latency of the link, so it doubles a few times.
func TestMembersDoNotOutbid(t *testing.T) {
	all := []*client{{size: 100, cost: ms / 100, concurrency: 100, pause: 50 * ms}}
	for member := range 3 {
		begins := time.Duration(member) * 2 * time.Second
		all = append(all, &client{member: member, size: 100_000, cost: ms / 10, concurrency: 5000, next: begins})
	}
	var linkFree time.Duration
	simulateOver(func(now time.Duration, size int) time.Duration {
		linkFree = max(linkFree, now) + time.Duration(size)*10*time.Nanosecond
		return linkFree + ms
	}, all...)
	if all[0].longest > 500*ms {
		t.Errorf("the light client waited %v", all[0].longest)
	}
}

// A3: two floods get equal work, whatever their sizes and numbers of calls.
func TestFloodsShareEqually(t *testing.T) {
	a, b := floods["large puts"], floods["lock waiters"]
	simulate(2*ms, &a, &b)
	if (a.worked - b.worked).Abs() > a.worked/10 {
		t.Errorf("they got %v and %v", a.worked, b.worked)
	}
}

// A1, A3 and A4 hold for random operations, and nothing is left when all writes have ended.
func TestRandomOperations(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { randomOperations(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func randomOperations(t *testing.T, r *rand.Rand) {
	q := NewQueue[int]()
	var tickets []*Ticket[int]
	var now time.Duration
	var counting *Count[int]
	lastOf := map[*flow[int]]int{}
	checkAdmitted := func(x *Ticket[int]) {
		if l := x.flow.lane; l.unfinished-x.charged >= l.window || x.Owner < lastOf[x.flow] {
			t.Fatalf("write %d follows %d, with %v of %v unfinished", x.Owner, lastOf[x.flow], l.unfinished, l.window)
		}
		lastOf[x.flow] = x.Owner
	}
	for step := range 2000 {
		now += time.Duration(r.IntN(10)) * ms
		q.Tick(now)
		if i := r.IntN(2*len(tickets) + 5); i < len(tickets) {
			if !tickets[i].Waits() && r.IntN(4) > 0 {
				q.Applied(tickets[i], time.Duration(r.IntN(20))*ms, now, now)
			}
			q.Remove(tickets[i])
			tickets = slices.Delete(tickets, i, i+1)
		} else {
			x, d := &Ticket[int]{Owner: step}, &command.Demand{Connection: r.Uint64N(6), Scans: r.IntN(3) == 0}
			if d.Scans {
				d.Footprint = lockDemand(fmt.Sprint(r.IntN(3)), r.IntN(3)).Footprint
			}
			if victim := q.Victim(d, 1); victim != nil && !victim.Waits() {
				t.Fatal("the victim may be in the log")
			}
			if tickets = append(tickets, x); q.Add(x, d, 1<<r.IntN(22), now) {
				checkAdmitted(x)
			}
		}
		for x := q.Next(now); x != nil; x = q.Next(now) {
			checkAdmitted(x)
		}
		if counting == nil {
			counting = q.NextCount()
		} else if r.IntN(3) == 0 { // other steps come between the beginning and the end of a count
			counting.Run(holding(r.IntN(300), nil))
			if x := q.Counted(counting, now); x != nil && q.counted.unfinished-x.charged >= q.counted.window {
				t.Fatalf("the counted write %d is admitted without room", x.Owner)
			}
			counting = nil
		}
		count, bytes := q.Waiting()
		for _, x := range tickets {
			if x.Waits() && !x.flow.lane.hasRoom() {
				count, bytes = count-1, bytes-x.size
			}
		}
		if count != 0 || bytes != 0 {
			t.Fatalf("%d writes of %d bytes are miscounted, or wait although there is room", count, bytes)
		}
	}
	for _, x := range tickets {
		q.Remove(x)
	}
	if q.uncounted.Len()+len(q.unapplied) != 0 {
		t.Errorf("left: %d uncounted writes and %d puts", q.uncounted.Len(), len(q.unapplied))
	}
	for range 64 {
		now += halfLife
		q.Tick(now)
	}
	for _, l := range []*lane[int]{&q.small, &q.costly, &q.counted} {
		if l.unfinished != 0 || len(l.flows)+len(l.turns)+l.waiting.Len() != 0 || q.Heaviest() != nil {
			t.Errorf("left: %+v", l)
		}
	}
}
