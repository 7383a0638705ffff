package sim

import (
	"slices"
	"strings"

	"holdfast/internal/lib/ident"
)

// With Options.StoreRoom, the disks have no room for a second store. A member that was away must give up its store to
// catch up, and the world checks that it does so only while a majority keeps newer ones (integrity.G5).

// storeBytes returns the size of the files in the directories of stores below n. seen has the files that are counted,
// because a file may have two names. The caller holds the lock of the disk.
func storeBytes(n *inode, inStore bool, seen map[*inode]bool) (bytes int64) {
	if inStore && !seen[n] {
		seen[n], bytes = true, int64(len(n.data))
	}
	for name, child := range n.children {
		if child.dir || inStore {
			bytes += storeBytes(child, inStore || strings.HasPrefix(name, "store-"), seen)
		}
	}
	return bytes
}

// observeStore records how far a member's store has come, or that the member has given it up.
func (w *World) observeStore(h *host, applied ident.Index, keyless bool) {
	if !keyless {
		h.reached, h.keyless = max(h.reached, applied), false
		return
	}
	if h.keyless {
		return
	}
	h.keyless = true
	w.record("%s has given up its store", h.name)
	w.count("stores given up")
	// A member that is down counts: its log brings its store back to what it has reached.
	newer := slices.DeleteFunc(slices.Clone(w.hosts), func(other *host) bool {
		return other.keyless || other.reached <= applied
	})
	if len(newer) <= len(w.hosts)/2 {
		w.wrong("%s has given up its store at entry %d, but only %d members have newer ones", h.name, applied, len(newer))
	}
}
