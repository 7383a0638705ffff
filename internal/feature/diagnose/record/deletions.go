package record

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// Each member counts all deletions as it applies them, so a burst is found and exact through whichever members it came.

// deletions are sums of deleted keys, by the first segments of their prefix. So the routine deletions of other programs
// do not blur the prefix and the revision of a burst.
type deletions map[string]*deletionSum

// Beyond maxDeletionSums, further prefixes share the sum of their tree. Beyond twice as many, they all share one.
const maxDeletionSums = 64

// treeOf returns the first segment of a prefix, or "" if it has no whole one.
func treeOf(prefix string) string {
	if end := strings.IndexByte(prefix[min(1, len(prefix)):], '/'); end >= 0 {
		return prefix[:end+2]
	}
	return ""
}

type deletionSum struct {
	keys        int64
	prefix      []byte
	first, last ident.Revision
	from, until int64 // milliseconds before the first revision and after the last, by the leader's clock
}

func (s *deletionSum) add(other deletionSum) {
	if s.keys == 0 {
		*s = other
		return
	}
	s.keys += other.keys
	s.prefix = s.prefix[:codec.SharedPrefixLen(s.prefix, other.prefix)]
	s.first, s.last = min(s.first, other.first), max(s.last, other.last)
	s.from, s.until = min(s.from, other.from), max(s.until, other.until)
}

func (d deletions) add(group string, sum deletionSum) {
	if d[group] == nil && len(d) >= maxDeletionSums {
		group = treeOf(group)
	}
	if d[group] == nil && len(d) >= 2*maxDeletionSums {
		group = ""
	}
	if d[group] == nil {
		d[group] = new(deletionSum)
	}
	d[group].add(sum)
}

// sums returns the sum of all deletions, and that without the smallest groups, as far as those are a tenth together and
// each is far below the largest. A group within the prefix of the others always counts.
func (d deletions) sums() (all, main deletionSum) {
	groups := slices.SortedFunc(maps.Values(d), func(a, b *deletionSum) int { return cmp.Compare(b.keys, a.keys) })
	for _, g := range groups {
		all.add(*g)
	}
	for _, g := range groups {
		if main.keys < all.keys*9/10 || g.keys >= groups[0].keys/10 || bytes.HasPrefix(g.prefix, main.prefix) {
			main.add(*g)
		}
	}
	return all, main
}

// maxParts is how many parts of a burst its line can name.
const maxParts = 4

// describeParts names the groups that would each be a burst alone, if there are a few. Kubernetes keeps all keys in one
// tree, so an accident there may share its burst with a routine job.
func (d deletions) describeParts(least float64) string {
	var parts []string
	inOrder := func(a, b *deletionSum) int {
		return cmp.Or(cmp.Compare(a.first, b.first), bytes.Compare(a.prefix, b.prefix))
	}
	for _, g := range slices.SortedFunc(maps.Values(d), inOrder) {
		if prefix := string(wholeSegments(g.prefix)); prefix != "" && float64(g.keys) >= least {
			parts = append(parts,
				fmt.Sprintf("%d under %s from revision %d", g.keys, cleanText(prefix, maxNameBytes), g.first))
		}
	}
	if len(parts) < 2 || len(parts) > maxParts {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

// groupOf returns the group of a key or a prefix.
func groupOf(key []byte) string { return grouping{segments: 2}.keyOf(&row{Key: key}).prefix }

func sumOf(d machine.Deletion) deletionSum {
	at := d.Wall / int64(time.Millisecond)
	return deletionSum{d.Keys, d.Prefix, d.Revision, d.Revision, at - 1, at + 1}
}

// AddDeletion counts a client's command that the member has applied.
func (s *Sampler) AddDeletion(d machine.Deletion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.deletions == nil {
		s.mu.deletions = deletions{}
	}
	s.mu.deletions.add(groupOf(d.Prefix), sumOf(d))
}

// deletionBursts has a burst for each tree, so that two programs which delete at the same time get an event each.
type deletionBursts struct {
	trees map[string]*deletionBurst
	rest  deletionBurst // of the keys without a tree, and of the trees that have no burst by themselves
}

// inspect records the bursts of a period.
func (b *deletionBursts) inspect(to *Record, p *holdfastpb.Period, deleted deletions, clients []*row) {
	for group := range deleted {
		if tree := treeOf(group); tree != "" && b.trees[tree] == nil && len(b.trees) < 4*maxDeletionSums {
			b.trees[tree] = &deletionBurst{burst: burst{periods: b.rest.periods}}
		}
	}
	clients = slices.DeleteFunc(slices.Clone(clients), func(r *row) bool { return r.Deleted <= 0 })
	for tree, burst := range b.trees {
		inTree := func(r *row) bool { return bytes.HasPrefix(r.Key, []byte(tree)) }
		own, ownClients := maps.Clone(deleted), slices.Clone(clients)
		maps.DeleteFunc(own, func(group string, _ *deletionSum) bool { return treeOf(group) != tree })
		ownClients = slices.DeleteFunc(ownClients, func(r *row) bool { return !inTree(r) })
		e := burst.inspect(to.name, p, own, ownClients)
		if e != nil {
			e.Subject += " " + tree
			to.update(e)
		}
		if e != nil || burst.run == nil { // its keys are told, or usual
			maps.DeleteFunc(deleted, func(group string, _ *deletionSum) bool { return own[group] != nil })
			clients = slices.DeleteFunc(clients, inTree)
		}
		if burst.run == nil && burst.average < 0.01 {
			delete(b.trees, tree)
		}
	}
	if e := b.rest.inspect(to.name, p, deleted, clients); e != nil {
		to.update(e)
	}
}

// deletionBurst is a burst with what its run has deleted.
type deletionBurst struct {
	burst
	sums  deletions
	start int64 // of the episode; 0 before its first version
}

// inspect returns the current version of the episode, or nil.
func (b *deletionBurst) inspect(member string, p *holdfastpb.Period, deleted deletions, clients []*row) *recorded {
	now, _ := deleted.sums()
	if b.periods == 0 && now.from > p.Start+2*time.Second.Milliseconds() {
		b.periods++ // the member has seen a time without deletions
	}
	if b.run == nil {
		b.sums, b.start = deletions{}, 0
	}
	r := b.observe(deletionRule, p, float64(now.keys), clients)
	if open := cmp.Or(r, b.run); open != nil && open.until == p.Point.Time {
		for group, sum := range deleted {
			b.sums.add(group, *sum)
		}
	}
	if r == nil {
		return nil
	}
	_, main := b.sums.sums()
	b.start = cmp.Or(b.start, main.from)
	e := &recorded{Time: b.start, Kind: string(event.Deletions), Subject: "deletions", Lasts: !r.over}
	b.sums.describe(e, member, r.rows)
	return e
}

// describe completes the event of the deletions. clients have made them through member.
func (d deletions) describe(e *recorded, member string, clients []*row) {
	all, main := d.sums()
	revisions := fmt.Sprint("revision ", main.first)
	if main.last > main.first {
		revisions = fmt.Sprint("revisions ", main.first, " to ", main.last)
	}
	e.Text = fmt.Sprintf("%d keys were deleted within %s at %s%s",
		all.keys, lengthOf(main.from, main.until), revisions, d.describeParts(deletionRule.least))
	e.Amount, e.Until, e.Topic = all.keys, main.until, string(wholeSegments(main.prefix))
	if own := int64(byDeleted.total(clients)); own > all.keys/2 {
		e.Culprit, e.CulpritAmount = blame(clients, byDeleted)+" through "+member, own
	} else if own > all.keys/10 {
		e.Culprit, e.CulpritAmount = ", partly "+describeClient(heaviest(clients, byDeleted))+" through "+member, own
	}
}

// adviseBursts gives each burst of deletions its prefix and the manual's section. It gets no command, because a drained
// queue looks like an accident. The reader does that, because releases up to 0.7.0 have stored a command.
func adviseBursts(events []*recorded) {
	for _, e := range events {
		if isDeletionBurst(e) {
			e.Advice = "see " + remedy.InManual("keys.md#bring-keys-back")
			if e.Topic != "" {
				e.Advice = "their prefix is " + e.Topic + "; " + e.Advice
			}
		}
	}
}

func isDeletionBurst(e *recorded) bool {
	return event.Kind(e.Kind) == event.Deletions && e.Until != 0 && !isRangeDeletion(e)
}

// mergeOlderDeletions dates the deletions that release 0.5.0 has recorded at the start of their period, because a
// restore to its end would lack the keys. During an upgrade a newer member has counted them too, but without their
// client.
func mergeOlderDeletions(events []*recorded) {
	others := slices.DeleteFunc(slices.Clone(events), func(e *recorded) bool { return !isDeletionBurst(e) })
	for _, old := range events {
		if event.Kind(old.Kind) != event.Deletions || old.Until != 0 {
			continue
		}
		end := old.Time
		old.Time -= intervalMillis
		_, client, _ := strings.Cut(old.Text, ", mostly ")
		for _, e := range others {
			if e.Time > end || e.Until < old.Time || !strings.Contains(client, e.Topic) {
				continue
			}
			if old.Merged = true; e.Culprit == "" && client != "" {
				e.Culprit = ", mostly " + client + " through " + old.Member
			}
		}
	}
}
