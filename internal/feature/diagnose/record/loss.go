package record

import (
	"bytes"
	"fmt"
	"strings"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// A loss is a fall of the store's number of keys. It finds the accidents of small stores, which are too small for a
// burst. Locks and queues delete many keys too, but they create as many, so the number does not fall.
//
// A loss begins with any deletion. It ends after a period in which the store has reached no new low. It is forgotten if
// the store regains its size before the loss is large.
type loss struct {
	before, now, lowest int64 // the store's number of keys
	fell                bool  // the store has reached a new low in this period

	// A deletion that only takes back a creation in its group is routine. The others say which keys were lost.
	created map[string]int64
	lost    deletions
	expired int64 // how many of the lost keys had a lease that expired
}

// A loss is large from a tenth of the store on, but the waiters of a lock or a short queue are too few.
const (
	lossShare = 0.1
	minLoss   = 50
)

// maxCreatedGroups bounds loss.created. Routine deletions in further groups count among the lost keys.
const maxCreatedGroups = 1024

func (l *loss) large() bool {
	return float64(l.before-l.lowest) >= max(lossShare*float64(l.before), minLoss)
}

// create counts a new key.
func (l *loss) create(key []byte) {
	if l.lost == nil {
		return
	}
	if l.now++; l.now >= l.before && !l.large() {
		*l = loss{}
		return
	}
	if group := groupOf(key); l.created[group] > 0 || len(l.created) < maxCreatedGroups {
		l.created[group]++
	}
}

// remove counts one key of a deletion.
func (l *loss) remove(key []byte, by machine.Deletion) {
	if l.lost == nil {
		keys := by.KeysLeft + by.Keys
		*l = loss{before: keys, now: keys, lowest: keys, created: map[string]int64{}, lost: deletions{}}
	}
	if l.now--; l.now < l.lowest {
		l.lowest, l.fell = l.now, true
	}
	group := groupOf(key)
	if l.created[group] > 0 {
		if l.created[group]--; l.created[group] == 0 {
			delete(l.created, group)
		}
		return
	}
	by.Keys, by.Prefix = 1, key
	l.lost.add(group, sumOf(by))
	if by.Expired {
		l.expired++
	}
}

// AddChanges counts the keys that an applied batch has created and deleted. commands are all deletions of that batch.
// A huge batch does not list all its events, but its deletions are a burst.
func (s *Sampler) AddChanges(events []mvcc.Event, commands []machine.Deletion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range events {
		e := &events[i]
		for len(commands) > 0 && commands[0].Revision < e.Revision {
			commands = commands[1:]
		}
		key := e.Row.Key()
		key = key[:min(len(key), maxKeyBytes)]
		switch {
		case e.Deleted && len(commands) > 0:
			by := commands[0]
			by.Revision = e.Revision // an expiry has a revision for each lease
			s.mu.loss.remove(key, by)
		case !e.Deleted && e.Row.Version == 1:
			s.mu.loss.create(key)
		}
	}
}

// lossState is a loss at the end of a period.
type lossState struct {
	lost                  deletions
	large, expired, lasts bool
}

// endPeriod returns a copy of the loss, or nil if there is none.
func (l *loss) endPeriod() (state *lossState) {
	if l.lost != nil {
		all, _ := l.lost.sums()
		state = &lossState{lost: deletions{}, large: l.large(), expired: l.expired > all.keys/2, lasts: l.fell}
		for group, sum := range l.lost {
			state.lost[group] = new(*sum)
		}
	}
	if !l.fell {
		*l = loss{}
	}
	l.fell = false
	return state
}

// lossReport records the episode of a large loss. The episode has the kind and the subject that a burst of the same
// keys has, so readers get one event if the loss grows into a burst.
type lossReport struct {
	began    ident.Revision // of the loss
	episode  episodeKey     // empty before the first version
	deleters []*row
	leases   int64
}

// inspect takes the state of the loss after a period, the period's clients, and the number of its expired leases.
func (r *lossReport) inspect(to *Record, l *lossState, clients []*row, leases int64) {
	if l == nil {
		return
	}
	all, main := l.lost.sums()
	if all.first != r.began {
		*r = lossReport{began: all.first}
	}
	prefix := wholeSegments(main.prefix)
	for _, client := range clients {
		if client.Deleted > 0 && (bytes.HasPrefix(client.Key, prefix) || bytes.HasPrefix(prefix, client.Key)) {
			r.deleters = append(r.deleters, client)
		}
	}
	r.deleters, r.leases = fold(r.deleters, deletionRule.by, storedShare), r.leases+leases
	switch {
	case !l.large:
		return
	case r.episode.kind != "":
	case l.expired && r.leases > 0: // only the leader counts leases, so the cluster reports an expiry once
		r.episode = episodeKey{main.from, string(event.Expiries), to.name}
	case !l.expired && float64(all.keys) < deletionRule.least: // more are a burst, or usual
		subject := strings.TrimSuffix("deletions "+treeOf(string(prefix)), " ")
		r.episode = episodeKey{main.from, string(event.Deletions), subject}
	default:
		return
	}
	e := &recorded{Time: r.episode.time, Kind: r.episode.kind, Subject: r.episode.subject, Lasts: l.lasts}
	if event.Kind(e.Kind) == event.Deletions {
		l.lost.describe(e, to.name, r.deleters, minLoss)
	} else {
		e.Until, e.Amount = main.until, r.leases
		e.Text = fmt.Sprintf("%d keys expired with their leases within %s, mostly %s",
			all.keys, lengthOf(main.from, main.until), DescribeKeys(&row{Key: prefix, Below: true}))
	}
	to.update(e)
}
