package record

import (
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// A loss is a fall of the store's number of keys. It finds the accidents of small stores, which are too small for a
// burst. Locks and queues delete many keys too, but they create as many, so the number does not fall.
//
// A loss begins with any deletion. It ends after a period in which the store has reached no new low. It begins anew if
// the store outgrows its earlier size before the loss is large.
type loss struct {
	began          ident.Revision // 0 if there is no loss
	before, lowest int64          // the store's number of keys
	fell           bool           // the store has reached a new low in this period

	// A deletion that only takes back a creation in its group is routine. The others say which keys were lost.
	created map[string]int64
	lost    map[lossPart]deletions
	grew    map[lossPart]bool // in this period
}

// A lossPart is what one burst would count: the clients' deletions in one tree, or all expired keys.
type lossPart struct {
	tree    string
	expired bool
}

// A loss is large from a tenth of the store on, but the waiters of a lock or a short queue are too few.
const (
	lossShare = 0.1
	minLoss   = 50
)

// maxCreatedGroups bounds loss.created. Routine deletions in further groups count among the lost keys.
const maxCreatedGroups = 1024

func (l *loss) isLarge(keys int64) bool {
	return float64(keys) >= max(lossShare*float64(l.before), minLoss)
}

// AddChanges counts the keys that an applied batch has created and deleted. commands are all deletions of that batch.
func (s *Sampler) AddChanges(events []mvcc.Event, commands []machine.Deletion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.mu.loss
	for _, command := range commands {
		for len(events) > 0 && !events[0].Deleted && events[0].Revision <= command.Revision {
			l.put(events[0].Row)
			events = events[1:]
		}
		l.measure(command)
		unlisted := command // a batch with many megabytes does not list all its events
		for len(events) > 0 && events[0].Revision <= command.Revision {
			e := &events[0]
			events = events[1:]
			if !e.Deleted {
				l.put(e.Row)
				continue
			}
			unlisted.Keys--
			if !l.takesBack(e) {
				l.remove(command, mvcc.Deleted{Keys: 1, Prefix: e.Row.Key()})
			}
		}
		if unlisted.Keys > 0 {
			l.remove(command, unlisted.Deleted)
		}
	}
	for i := range events {
		l.put(events[i].Row)
	}
}

// measure takes the store's size before and after a command.
func (l *loss) measure(command machine.Deletion) {
	if keys := command.KeysBefore; l.began == 0 || keys > l.before && !l.isLarge(l.before-l.lowest) {
		*l = loss{began: command.Revision, before: keys, lowest: keys,
			created: map[string]int64{}, lost: map[lossPart]deletions{}, grew: map[lossPart]bool{}}
	}
	if command.KeysLeft < l.lowest {
		l.lowest, l.fell = command.KeysLeft, true
	}
}

// put counts a version that has created its key.
func (l *loss) put(version mvcc.Row) {
	if l.began == 0 || version.Version != 1 {
		return
	}
	if group := groupOf(shortened(version.Key())); l.created[group] > 0 || len(l.created) < maxCreatedGroups {
		l.created[group]++
	}
}

func shortened(key []byte) []byte { return key[:min(len(key), maxKeyBytes)] }

// takesBack reports whether a deletion takes back a creation, and then forgets that creation. A key from before the
// loss never does, or the advice would miss the first keys of an accident.
func (l *loss) takesBack(deletion *mvcc.Event) bool {
	if deletion.Previous < l.began {
		return false
	}
	group := groupOf(shortened(deletion.Row.Key()))
	created := l.created[group]
	if created > 1 {
		l.created[group]--
	} else {
		delete(l.created, group)
	}
	return created > 0
}

// remove counts some of the keys that a command has deleted.
func (l *loss) remove(command machine.Deletion, some mvcc.Deleted) {
	sum := sumOf(command)
	sum.keys, sum.prefix = some.Keys, shortened(some.Prefix)
	group := groupOf(sum.prefix)
	part := lossPart{treeOf(group), command.Expired}
	spansTrees := len(command.Prefix) < len(part.tree) // an expiry has no prefix
	if spansTrees || l.lost[part] == nil && len(l.lost) >= maxDeletionSums {
		part.tree = ""
	}
	if l.lost[part] == nil {
		l.lost[part] = deletions{}
	}
	l.lost[part].add(group, sum)
	l.grew[part] = true
}

// lossState is a loss at the end of a period.
type lossState struct {
	began ident.Revision
	lasts bool
	large map[lossPart]deletions
}

// endPeriod returns the state of the loss, which shares no sums with it.
func (l *loss) endPeriod() lossState {
	state := lossState{began: l.began, lasts: l.fell}
	if l.isLarge(l.before - l.lowest) {
		state.large = l.largeParts()
	}
	// Another tree may keep the loss open. A stray deletion must not become the start of a later accident meanwhile.
	for part := range l.lost {
		reported := state.large[part] != nil || state.large[lossPart{expired: part.expired}] != nil
		if !reported && !l.grew[part] {
			delete(l.lost, part)
		}
	}
	clear(l.grew)
	if !l.fell {
		*l = loss{}
	}
	l.fell = false
	return state
}

// largeParts returns copies of the parts that are large. The smaller trees count as one part.
func (l *loss) largeParts() map[lossPart]deletions {
	parts := map[lossPart]deletions{}
	for part, lost := range l.lost {
		if all, _ := lost.sums(); !l.isLarge(all.keys) {
			part.tree = ""
		}
		if parts[part] == nil {
			parts[part] = deletions{}
		}
		for group, sum := range lost {
			parts[part].add(group, *sum)
		}
	}
	for part, lost := range parts {
		if all, _ := lost.sums(); !l.isLarge(all.keys) {
			delete(parts, part)
		}
	}
	return parts
}
