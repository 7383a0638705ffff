package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
	"holdfast/internal/state/command"
)

// ErrEmpty means that a directory has no backup that can be restored.
var ErrEmpty = errors.New("there is no backup that could be restored")

// recoveryGap is half of the least amount by which "holdfast recover" raises the revision.
const recoveryGap = 500_000_000

// Supersedes reports whether h looks like a backup of a recovered cluster, and other like one of the history that the
// recovery has replaced. They have the same cluster id, and the old site may write later, so only the revisions tell.
func (h *Header) Supersedes(other Header) bool {
	return h.Cluster == other.Cluster && h.Revision-other.Revision >= recoveryGap
}

// superseding returns the file with the highest revision among those that supersede a backup, if there is one.
func superseding(chains []Chain, backup Header) (best File, found bool) {
	for _, f := range slices.Concat(chains...) {
		if f.Supersedes(backup) && f.Revision >= best.Revision {
			best, found = f, true
		}
	}
	return best, found
}

// Latest returns the chain that ends with the last file. If that file is unusable, Latest does not return an older
// state. The error says how to restore one. A chain is a full backup with the incremental ones that continue it.
// If an earlier file supersedes the last, the error says how to restore either.
func Latest(chains []Chain) (Chain, error) {
	if len(chains) == 0 {
		return nil, ErrEmpty
	}
	chain := chains[len(chains)-1]
	usable := chain.Usable()
	if len(usable) == len(chain) {
		last := chain[len(chain)-1]
		if recovered, found := superseding(chains, last.Header); found {
			return nil, fmt.Errorf("there are two histories of cluster %v, and the last backup has far lower "+
				"revisions than an earlier one. It may come from the site that \"holdfast recover\" has replaced. "+
				"Choose one:\n  --to-revision=%d for the recovered cluster (%s of %s)\n"+
				"  --to-revision=%d for the last backup (%s of %s)", last.Cluster,
				recovered.Revision, recovered.Name, timetext.Point(recovered.Time),
				last.Revision, last.Name, timetext.Point(last.Time))
		}
		return chain, nil
	}
	bad := chain[len(usable)]
	for i := len(chains) - 1; i >= 0; i-- {
		if usable := chains[i].Usable(); len(usable) > 0 {
			return nil, fmt.Errorf("the latest backup needs %s, and %w; --to-revision=%d restores what was there before it", bad.Name, bad.Problem, usable[len(usable)-1].Revision)
		}
	}
	return nil, fmt.Errorf("%w: %s: %w", ErrEmpty, bad.Name, bad.Problem)
}

// AtRevision returns the files to restore a revision. It prefers a chain that ends there. Otherwise
// it returns the one that ends soonest after it and still has its history.
func AtRevision(chains []Chain, revision ident.Revision) (Chain, error) {
	var found Chain
	var below, above ident.Revision // the nearest revisions at which a file ends
	for _, chain := range chains {
		chain = chain.Usable()
		for j := range chain {
			f := &chain[j]
			if f.Revision < revision {
				below = max(below, f.Revision)
				continue
			}
			if above == 0 || f.Revision < above {
				above = f.Revision
			}
			holds := f.Revision == revision || revision >= max(f.Compacted, 1)
			if holds && (found == nil || f.Revision <= found[len(found)-1].Revision) {
				found = chain[:j+1]
			}
		}
	}
	switch {
	case found != nil:
		return found, nil
	case below == 0 && above == 0:
		return nil, ErrEmpty
	case above == 0:
		return nil, fmt.Errorf("no backup reaches revision %d; the last ends at revision %d", revision, below)
	case below == 0:
		return nil, fmt.Errorf("no backup holds revision %d; the first ends at revision %d, and what was before was compacted", revision, above)
	}
	return nil, fmt.Errorf("no backup holds revision %d, which was compacted before the next backup; the nearest are the revisions %d and %d", revision, below, above)
}

// AtTime returns the files to restore the state at a time. They end with the last backup taken at or before it. If that one is
// unusable, or may be one whose number is missing, AtTime fails instead of returning an older state.
func AtTime(chains []Chain, at time.Time) (Chain, error) {
	search := timetext.Search{Time: at}
	var last timetext.Record
	for _, f := range slices.Concat(chains...) {
		if !f.Time.IsZero() { // its header can be read
			last = timetext.Record{Time: f.Time, Revision: int64(f.Revision), Index: numberIn(f.Name)}
			search.Add(last)
		}
	}
	if last.Time.Before(at) { // the last backup stands for all later times
		last.Time = at.Add(1)
		search.Add(last)
	}
	span, err := search.Result()
	if err != nil {
		return nil, err
	}
	var oldestTime time.Time
	var newerErr error // a newer file is missing or unusable, and may be the wanted one
	newerNumber := uint64(0)
	for _, chain := range slices.Backward(chains) {
		usable := len(chain.Usable())
		for j, f := range slices.Backward(chain) {
			if n := numberIn(f.Name); newerNumber > n+1 {
				newerErr = fmt.Errorf("the backup with the number %d is missing", n+1)
			}
			newerNumber = numberIn(f.Name)
			switch {
			case !f.Time.IsZero() && newerNumber > span.From.Index:
				oldestTime, newerErr = f.Time, nil
			case j >= usable:
				newerErr = cmp.Or(newerErr, fmt.Errorf("the backup of that time may need %s, and %w", chain[usable].Name, chain[usable].Problem))
			case newerErr != nil && at.Sub(f.Time) >= time.Microsecond:
				return nil, fmt.Errorf("%w; --at=%s restores what was there before it", newerErr, timetext.Exact(f.Time))
			default:
				return chain[:j+1], nil
			}
		}
	}
	if newerErr != nil {
		return nil, fmt.Errorf("%w: %w", ErrEmpty, newerErr)
	}
	if oldestTime.IsZero() {
		return nil, ErrEmpty
	}
	return nil, fmt.Errorf("no backup is as old as %s; the first was taken at %s", timetext.Format(at), timetext.Point(oldestTime))
}

// OfSeveralClusters reports whether a chain is known to be of another cluster than the last one. A cluster that was
// restored, or started with an empty data directory, counts as another.
func OfSeveralClusters(chains []Chain) bool {
	// A header that cannot be read is zero, and says nothing about the cluster.
	chains = slices.DeleteFunc(slices.Clone(chains), func(c Chain) bool { return c[0].Number == 0 })
	return slices.ContainsFunc(chains, func(c Chain) bool {
		a, b := c[0], chains[len(chains)-1][0]
		return a.Cluster != b.Cluster || b.BackupID&command.BackupTag == command.BackupBegun && !command.SameSeries(a.BackupID, b.BackupID)
	})
}

// FirstMissing returns the first number that is missing in the sequence of backup files, or 0. A gap after a chain with
// compressed files, or with other master keys than the next chain, does not count: Prune spares such chains and deletes later
// ones. For the same reason, no gap between chains counts in a directory with backups of several clusters.
func FirstMissing(chains []Chain) uint64 {
	shared := OfSeveralClusters(chains)
	previous := uint64(0)
	for c, chain := range chains {
		for i := range chain {
			n := numberIn(chain[i].Name)
			if previous != 0 && n > previous+1 {
				return previous + 1
			}
			previous = n
		}
		otherKeys := chain[0].Encrypted && c+1 < len(chains) && !slices.Equal(chain[0].Masters(), chains[c+1][0].Masters())
		if shared || otherKeys || slices.ContainsFunc(chain, func(f File) bool { return f.compressed }) {
			previous = 0
		}
	}
	return 0
}
