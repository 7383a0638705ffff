package backup

import (
	"context"
	"fmt"
	"slices"

	"holdfast/internal/lib/directory"
)

// Prune deletes the chains before the last n intact ones, and returns the deleted names. Call it after a backup, whose
// chain then counts as the newest.
//
// It spares what a user has compressed: such copies, and a whole chain if one of its files exists only compressed.
// It spares a full backup without a readable header, which may be the only one of another history.
// A chain that the given keys do not open neither counts nor goes, because the keys may be the wrong ones; locked names
// the first file of each old chain that stays for that reason. Nor does a chain count or go for which foreign is true.
func (d *Dir) Prune(ctx context.Context, n int, foreign func(Chain) bool) (removed, locked []string, err error) {
	d.ReadAll()
	var own []Chain
	for _, c := range oldestFirst(d.chains[:len(d.chains)-1]) {
		own = append(own, c.Chain)
	}
	own = slices.DeleteFunc(append(own, d.chains[len(d.chains)-1]), foreign)

	// Most runs have nothing to delete, and do not pay for the hashes.
	old, locked := d.surplus(ctx, own, n, Chain.Whole)
	if len(old) > 0 {
		old, locked = d.surplus(ctx, own, n, func(c Chain) bool { return c.Hash(ctx, d.fs, d.path) == nil && c.Whole() })
	}
	if len(old) == 0 || ctx.Err() != nil {
		return nil, locked, ctx.Err()
	}
	for _, chain := range old {
		for _, f := range slices.Backward(chain) { // last first, so that what remains is still a chain (K4)
			name := uncompressedName(f.Name)
			if err := d.fs.Remove(d.fs.PathJoin(d.path, name)); err != nil {
				return removed, locked, fmt.Errorf("remove an old backup: %w", err)
			}
			removed = append(removed, name)
		}
		d.chains = slices.DeleteFunc(d.chains, func(c Chain) bool { return c[0].Name == chain[0].Name })
	}
	return removed, locked, directory.SyncDir(d.fs, d.path)
}

// surplus returns the chains that may go because n later ones are intact, and names those that stay for want of a key.
func (d *Dir) surplus(ctx context.Context, chains []Chain, n int, intact func(Chain) bool) (old []Chain, locked []string) {
	firstKept := len(chains)
	for ; firstKept > 0 && n > 0; firstKept-- {
		if chain := chains[firstKept-1]; !chain.locked(ctx, d.ring) && intact(chain) {
			n--
		}
	}
	for _, chain := range chains[:firstKept] {
		switch {
		case chain.hasCompressed(), chain.isUnknown():
		case chain.locked(ctx, d.ring):
			locked = append(locked, chain[0].Name)
		default:
			old = append(old, chain)
		}
	}
	return old, locked
}
