package check

import (
	"slices"
	"time"

	"holdfast/internal/lib/ident"
)

// Leases checks the lifetime of leases:
//
//   - A lease never ends before the call of its last answered grant or keep-alive plus its TTL,
//     unless it was revoked.
//   - A lease ends at the latest when its last possible extension runs out, plus one second, two
//     election timeouts, and the time without a leader or with a stalled applier. After that, a keep-alive does not find the
//     lease, and a read does not find its keys. A member that leads straight after a restart may add half the TTL.
//   - In a calm history, a keep-alive that is sent in time renews the lease, and is answered before
//     the lease would have ended, however slow the appliers are.
//   - A keep-alive does not find a lease whose end was observed before the keep-alive was sent.
//   - The remaining time that clients get is correct, and a revoked lease does not exist.
//   - No key is attached to a lease that has ended.
//
// Accounts checks that the end of a lease deletes all its keys in one revision. The time without a
// leader follows from the answers: there was none between two answers that need a leader, if they
// are more than an election timeout apart.
type Leases struct {
	// Drift is the possible difference in speed between the leader's clock and the observer's. 0
	// means 0.001.
	Drift float64
}

// Name returns "leases".
func (Leases) Name() string { return "leases" }

// intervalOfTime is the time within which expired leases are ended, under any load.
const intervalOfTime = time.Second

// leaseHistory is everything that is known about one lease.
type leaseHistory struct {
	id         ident.LeaseID
	ttl        time.Duration
	grants     int
	granted    Moment // the answer to the grant
	extensions []extension
	revoked    []*Operation // revocations that were requested, answered or not
	deaths     []death
	alive      []sighting
}

// extension is a grant or keep-alive. If it is answered, the lease got its full TTL at some time
// between call and latest. If not, it may have.
type extension struct {
	call, latest Moment
	answered     bool
	by           *Operation
}

type death struct {
	at   Moment // the lease did not exist at this moment
	what string
}

type sighting struct {
	at   Moment // the lease existed at this moment or later
	what string
}

// Judge checks the life of every lease.
func (c Leases) Judge(h *History) Verdict {
	v := Verdict{Checker: c.Name()}
	t := timelineOf(h)
	lives := c.gather(h, t)
	gaps := append(leaderless(h), stalls(h)...)
	ids := make([]ident.LeaseID, 0, len(lives))
	for id := range lives {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		l := lives[id]
		if l.grants != 1 || l.ttl == 0 {
			v.Undecided++ // Granted twice, or never for certain: operations cannot be assigned to one life.
			continue
		}
		v.Judged++
		c.early(&v, l)
		c.late(&v, h, l, gaps)
		c.checkRemaining(&v, h, l)
		c.renewed(&v, h, l)
	}
	return v
}

func (c Leases) drift(d time.Duration) time.Duration {
	if c.Drift == 0 {
		c.Drift = 0.001
	}
	return time.Duration(float64(d) * c.Drift)
}

func (Leases) gather(h *History, t *timeline) map[ident.LeaseID]*leaseHistory {
	lives := map[ident.LeaseID]*leaseHistory{}
	of := func(id ident.LeaseID) *leaseHistory {
		if lives[id] == nil {
			lives[id] = &leaseHistory{id: id}
		}
		return lives[id]
	}
	for i := range h.Operations {
		o := &h.Operations[i]
		switch {
		case o.Grant != nil && o.Outcome != Refused:
			l := of(o.Grant.ID)
			l.grants++
			if o.Outcome == Done {
				l.ttl, l.granted = time.Duration(o.Grant.Result.TTL)*time.Second, o.Return
				l.extensions = append(l.extensions, extension{o.Call, o.Return, true, o})
			}
		case o.Revoke != nil && o.Outcome != Refused:
			of(o.Revoke.ID).revoked = append(of(o.Revoke.ID).revoked, o)
		case o.KeepAlive != nil && o.Outcome == Done && o.KeepAlive.Result.TTL <= 0:
			of(o.KeepAlive.ID).dead(o.Return, o.String())
		case o.KeepAlive != nil && o.Outcome == Done:
			l := of(o.KeepAlive.ID)
			l.extensions = append(l.extensions, extension{o.Call, o.Return, true, o})
			l.alive = append(l.alive, sighting{o.Call, o.String()})
		case o.KeepAlive != nil && o.Outcome == Unknown:
			// The request may still be on its way until the request timeout has passed.
			latest := o.Return
			latest.At += h.Cluster.RequestTimeout
			of(o.KeepAlive.ID).extensions = append(of(o.KeepAlive.ID).extensions, extension{o.Call, latest, false, o})
		case o.Remaining != nil && o.Outcome == Done && o.Remaining.Result.TTL < 0:
			of(o.Remaining.ID).dead(o.Return, o.String())
		case o.Range != nil && o.Outcome == Done && !o.local() && o.Range.Revision == 0:
			for j := range o.Range.Result.KVs {
				if id := o.Range.Result.KVs[j].Lease; id != 0 {
					of(id).alive = append(of(id).alive, sighting{o.Call, o.String()})
				}
			}
		}
	}
	for i := range h.Leases {
		of(h.Leases[i].Lease).dead(h.Leases[i].Moment, "member "+h.Leases[i].Member.String()+" has it no more")
	}
	causes := newCauses(h)
	for i := range h.Watchers {
		w := &h.Watchers[i]
		for j := range w.Responses {
			for k := range w.Responses[j].Events {
				e := &w.Responses[j].Events[k]
				c := t.changes[e.KV.ModRevision]
				if !e.Delete || c == nil || !c.whole || c.op != nil {
					continue
				}
				if before, certain := t.get(e.KV.Key, e.KV.ModRevision-1); certain && before != nil && before.Lease != 0 && !causes.byHand(c) {
					of(before.Lease).dead(w.Responses[j].Moment, w.String()+" saw its key "+e.KV.Key+" deleted")
				}
			}
		}
	}
	return lives
}

func (l *leaseHistory) dead(at Moment, what string) { l.deaths = append(l.deaths, death{at, what}) }

// early checks the lower bound of the lifetime.
func (c Leases) early(v *Verdict, l *leaseHistory) {
	for _, d := range l.deaths {
		if slices.ContainsFunc(l.revoked, func(o *Operation) bool { return o.Call.Before(d.at) }) {
			continue
		}
		for _, e := range l.extensions {
			// The answer must precede the observation of the end. Otherwise the lease may have
			// ended before the extension.
			if !e.answered || !e.by.Return.Before(d.at) {
				continue
			}
			if until := e.call.At + l.ttl - c.drift(l.ttl); d.at.At < until {
				v.violate("lease %v of %v ended by %v (%s), but %v promised it until %v", l.id, l.ttl, d.at.At, d.what, e.by, until)
				return
			}
		}
	}
}

// late checks the upper bound of the lifetime.
func (c Leases) late(v *Verdict, h *History, l *leaseHistory, gaps []span) {
	for _, s := range l.alive {
		bound := time.Duration(-1)
		var last Moment
		for _, e := range l.extensions {
			if e.call.Before(s.at) && e.latest.At+l.ttl > bound {
				bound, last = e.latest.At+l.ttl, e.latest
			}
		}
		if bound < 0 {
			continue
		}
		bound += c.drift(l.ttl) + intervalOfTime + 2*h.Cluster.ElectionTimeout + without(gaps, last.At, s.at.At)
		bound += l.ttl / 2 * time.Duration(restartedLeaders(h, gaps, last.At, s.at.At))
		if s.at.At > bound {
			v.violate("lease %v of %v lives on: %s, but it must have ended by %v", l.id, l.ttl, s.what, bound)
			return
		}
	}
	for _, o := range l.revoked {
		for _, s := range l.alive {
			if o.Outcome == Done && o.Return.Before(s.at) {
				v.violate("lease %v lives on after %v: %s", l.id, o, s.what)
				return
			}
		}
	}
}

// restartedLeaders counts the starts in an interval after which a member may have led without a report of its
// predecessor. It was the next leader or, in a history that does not name leaders, there was none at its start.
func restartedLeaders(h *History, gaps []span, from, to time.Duration) (count int) {
	for i, start := range h.Events {
		if start.Kind != Started || start.At < from || start.At > to {
			continue
		}
		mayHaveLed := without(gaps, start.At, start.At+1) > 0
		if next := slices.IndexFunc(h.Events[i:], func(e Event) bool { return e.Kind == Leads }); next >= 0 {
			mayHaveLed = h.Events[i+next].Member == start.Member && h.Events[i+next].At <= to
		}
		if mayHaveLed {
			count++
		}
	}
	return count
}

// inTime is how long before the end of a lease a keep-alive must be sent to be answered before that end.
const inTime = 200 * time.Millisecond

// renewed checks the answers to keep-alives.
func (Leases) renewed(v *Verdict, h *History, l *leaseHistory) {
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.KeepAlive == nil || o.KeepAlive.ID != l.id {
			continue
		}
		found := o.Outcome == Done && o.KeepAlive.Result.TTL > 0
		var end time.Duration // until which the lease was promised when o was sent
		for _, e := range l.extensions {
			if e.answered && e.by.Return.Before(o.Call) {
				end = max(end, e.call.At+l.ttl)
			}
		}
		for _, d := range l.deaths {
			if found && end > 0 && d.at.Before(o.Call) && l.granted.Before(d.at) {
				v.violate("%v renews a lease that has ended: %s", o, d.what)
				return
			}
		}
		revoked := slices.ContainsFunc(l.revoked, func(r *Operation) bool { return r.Call.Before(o.Return) })
		if h.Calm && !revoked && o.Call.At+inTime <= end && (!found || o.Return.At > end) {
			v.violate("%v was sent in time, but did not renew the lease by %v", o, end)
			return
		}
	}
}

// stalls returns the intervals in which the applier of a member has stalled.
func stalls(h *History) (spans []span) {
	began := map[ident.MemberID]time.Duration{}
	for _, e := range h.Events {
		switch e.Kind {
		case ApplierStalls:
			began[e.Member] = e.At
		case ApplierResumes:
			spans = append(spans, span{began[e.Member], e.At})
		}
	}
	return spans
}

// checkRemaining checks the remaining times that clients got.
func (c Leases) checkRemaining(v *Verdict, h *History, l *leaseHistory) {
	for i := range h.Operations {
		o := &h.Operations[i]
		if o.Remaining == nil || o.Remaining.ID != l.id || o.Outcome != Done || o.Remaining.Result.TTL < 0 {
			continue
		}
		r := o.Remaining.Result
		left := time.Duration(r.TTL) * time.Second
		if r.TTL > r.Granted || time.Duration(r.Granted)*time.Second != l.ttl {
			v.violate("%v was granted %v", o, l.ttl)
		}
		for _, e := range l.extensions {
			if !e.answered || !e.by.Return.Before(o.Call) {
				continue
			}
			// Remaining times are in whole seconds, so up to a second may be missing.
			if least := e.call.At + l.ttl - c.drift(l.ttl) - o.Return.At - time.Second; left < least && o.Member == e.by.Member {
				v.violate("%v tells less than %v, which %v promised", o, least, e.by)
				return
			}
		}
	}
}

// span is a time without a leader, as far as answers show.
type span struct{ from, to time.Duration }

// leaderless returns the intervals, longer than an election timeout, in which no request was
// answered that needs a leader.
func leaderless(h *History) (gaps []span) {
	var answers []time.Duration
	end := time.Duration(0)
	for i := range h.Operations {
		o := &h.Operations[i]
		end = max(end, o.Return.At, o.Call.At)
		if o.Outcome == Done && !o.local() && (o.Range != nil || o.Put != nil || o.Delete != nil || o.Txn != nil || o.KeepAlive != nil || o.Grant != nil) {
			answers = append(answers, o.Return.At)
		}
	}
	slices.Sort(answers)
	from := time.Duration(0)
	for _, at := range append(answers, end) {
		if at-from > h.Cluster.ElectionTimeout {
			gaps = append(gaps, span{from, at})
		}
		from = at
	}
	return gaps
}

// without returns how much of an interval had no leader.
func without(gaps []span, from, to time.Duration) (sum time.Duration) {
	for _, g := range gaps {
		if a, b := max(g.from, from), min(g.to, to); a < b {
			sum += b - a
		}
	}
	return sum
}
