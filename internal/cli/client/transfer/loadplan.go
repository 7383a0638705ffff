package transfer

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/cli/bulk"
	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/keydir"
	"holdfast/internal/cli/keyfile"
	"holdfast/internal/cli/plans"
	"holdfast/internal/lib/slots"
)

// keyState is what the name of a plan says about a key, before or after its change. The zero value is an absent key.
type keyState struct {
	exists, leased bool
	size           int
	sum            [sha256.Size]byte
}

func stateOf(kv *mvccpb.KeyValue) keyState {
	if kv == nil {
		return keyState{}
	}
	return keyState{exists: true, leased: kv.Lease != 0, size: len(kv.Value), sum: sha256.Sum256(kv.Value)}
}

// change is one write of a plan.
type change struct {
	bulk.Write
	before, after keyState
	replaced      []byte // the value that a put replaces, for the preview
}

func (c *change) losesLease() bool { return c.before.leased && c.after.exists && !c.after.leased }
func (c *change) gainsLease() bool { return !c.before.leased && c.after.leased }

// loadPlan has the writes that give keys their wanted values.
type loadPlan struct {
	prefix   string
	revision int64    // at which the keys were read
	changes  []change // in the order of their keys

	created, changed, deleted int
	kept                      int  // keys with the prefix that are not in the source, and stay
	rewritten                 int  // in an undo, the keys that somebody has changed since the load
	onlyOwnKeys               bool // the user may not read the whole prefix
	notes                     []note
}

// add plans to give a key a value and a lease, of which at least one is new. current is nil for a key that is absent.
func (p *loadPlan) add(key string, current *mvccpb.KeyValue, value string, lease int64) {
	write := bulk.Write{Key: key, ModRevision: current.GetModRevision(), Value: value, Lease: lease}
	after := stateOf(&mvccpb.KeyValue{Value: []byte(value), Lease: write.Lease})
	p.changes = append(p.changes, change{Write: write, before: stateOf(current), after: after,
		replaced: current.GetValue()})
	if current == nil {
		p.created++
	} else {
		p.changed++
	}
}

// addDeletion plans to delete a key.
func (p *loadPlan) addDeletion(current *mvccpb.KeyValue) {
	write := bulk.Write{Key: string(current.Key), ModRevision: current.ModRevision, Deletes: true}
	p.changes = append(p.changes, change{Write: write, before: stateOf(current)})
	p.deleted++
}

// name returns a hash of all that a reviewer approves: the prefix, the number of transactions, and each change with its
// old and new value. It has no revision, so a write that changes none of these leaves it valid.
func (p *loadPlan) name() string {
	if len(p.changes) == 0 {
		return plans.None
	}
	hash := sha256.New()
	out := bufio.NewWriter(hash) // a hash cannot fail
	fmt.Fprintf(out, "%q %d\n", p.prefix, len(p.steps()))
	var b []byte
	for i := range p.changes {
		c := &p.changes[i]
		b = append(binary.AppendUvarint(b[:0], uint64(len(c.Key))), c.Key...)
		b = append(append(b, c.before.sum[:]...), c.after.sum[:]...) // the sum of an absent key is zeros
		switch {
		case c.losesLease():
			b = append(b, 'P')
		case c.gainsLease():
			b = append(b, 'E')
		case c.before.leased:
			b = append(b, 'L')
		default:
			b = append(b, '-')
		}
		_, _ = out.Write(b)
	}
	_ = out.Flush()
	return plans.Name(hash)
}

// wantedKeys is what a file or a folder asks of a prefix.
type wantedKeys struct {
	prefix  string
	entries []keyfile.Entry // in the order of their keys
	prune   bool            // other keys are deleted, unless they have a lease or belong to a lock

	tree *keydir.Tree // nil for a file
}

func newWantedKeys(prefix string, values map[string]string, prune bool) *wantedKeys {
	entries := make([]keyfile.Entry, 0, len(values))
	for key, value := range values {
		entries = append(entries, keyfile.Entry{Key: key, Value: value})
	}
	return &wantedKeys{prefix: prefix, entries: sortedByKey(entries), prune: prune}
}

// sortedByKey sorts entries in place, and returns them.
func sortedByKey(entries []keyfile.Entry) []keyfile.Entry {
	slices.SortFunc(entries, func(a, b keyfile.Entry) int { return strings.Compare(a.Key, b.Key) })
	return entries
}

func (w *wantedKeys) keys() []string {
	keys := make([]string, len(w.entries))
	for i, e := range w.entries {
		keys[i] = e.Key
	}
	return keys
}

// plan compares the stored keys with the wanted ones. It reads the whole prefix if it must know the other keys, or if
// that is the cheaper way. Otherwise it reads only the wanted keys: the prefix of a dump is often the whole store.
func (w *wantedKeys) plan(ctx context.Context, r bulk.Reader) (*loadPlan, error) {
	needsAll := w.prune || w.tree != nil
	stored, revision, err := r.Count(ctx, w.prefix, 0)
	if err != nil && (needsAll || !bulk.IsDenied(err)) {
		return nil, err
	}
	p := &loadPlan{prefix: w.prefix, revision: revision, onlyOwnKeys: err != nil}
	if w.tree != nil {
		p.noteTree(w.tree)
	}
	p.changes = make([]change, 0, max(0, len(w.entries)-int(stored))) // at least so many keys are created

	rest, found := w.entries, 0 // the wanted keys that the read has not reached, and those that exist
	createUpTo := func(end []byte) {
		for ; len(rest) > 0 && (end == nil || rest[0].Key < string(end)); rest = rest[1:] {
			p.add(rest[0].Key, nil, rest[0].Value, 0)
		}
	}
	visit := func(kv *mvccpb.KeyValue) error {
		if createUpTo(kv.Key); len(rest) == 0 || rest[0].Key != string(kv.Key) {
			return w.planOther(p, kv)
		}
		w.planListed(p, kv, rest[0].Value)
		rest, found = rest[1:], found+1
		return nil
	}
	if needsAll || !p.onlyOwnKeys && stored <= 2*int64(len(w.entries)) {
		err = r.EachWithPrefix(ctx, w.prefix, revision, visit)
	} else {
		p.revision, err = r.EachOf(ctx, w.keys(), revision, visit)
	}
	if err != nil {
		return nil, err
	}
	createUpTo(nil)
	if !p.onlyOwnKeys {
		p.kept = int(stored) - found - p.deleted
	}
	return p, nil
}

// planListed plans for a stored key that has a wanted value.
func (w *wantedKeys) planListed(p *loadPlan, kv *mvccpb.KeyValue, value string) {
	lease := kv.Lease
	if w.tree != nil { // with the lease of a temporary override, the key would expire although it has a file
		lease = 0
	}
	if value != string(kv.Value) || lease != kv.Lease {
		p.add(string(kv.Key), kv, value, lease)
	}
}

// planOther plans for a stored key that is not wanted.
func (w *wantedKeys) planOther(p *loadPlan, kv *mvccpb.KeyValue) error {
	switch {
	case kv.Lease != 0:
	case slots.IsLock(string(kv.Key), kv.Lease, kv.Value): // a kept slot; without it, one holder too many would run
	case w.tree != nil && w.tree.Skips(string(kv.Key)): // its file may be there
	case w.tree != nil && w.prune:
		if err := w.tree.CheckDeletion(string(kv.Key)); err != nil {
			return &cmdline.Error{Code: cmdline.ExitBadInput, Err: err,
				Hint: `Nothing was changed. Complete the checkout, for example with ` +
					`"git submodule update --init --recursive", or leave out --delete.`}
		}
		p.addDeletion(kv)
	case w.prune:
		p.addDeletion(kv)
	case w.tree != nil:
		if err := w.tree.CheckBeside(string(kv.Key)); err != nil {
			return &cmdline.Error{Code: cmdline.ExitBadInput, Err: err,
				Hint: "Nothing was changed. Delete that key, or load with --delete."}
		}
	}
	return nil
}
