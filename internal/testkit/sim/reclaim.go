package sim

import (
	"context"
	"encoding/base64"
	"math/rand/v2"

	"holdfast/internal/storage/store"
)

// In most worlds the member's reclaimer has no work. With Options.Reclaims it merges deletions and rewrites files. Each
// sync of a table is an event, so these jobs advance in steps between all other events, and meet crashes, bad disks and
// snapshots. Pebble's own compactions stay off, and with them the shrinking of blob files: Pebble repeats one whose
// read fails in a busy loop, which would stop the world's time.

// reclaimLevelBytes is so small that a store of such a world has several spans.
const reclaimLevelBytes = 128 << 10

// largeOf: in such a world one of this many values goes into a blob file.
const largeOf = 3

// padding returns the text that makes the n-th value of a world large, or "". It hardly compresses.
func (w *World) padding(n int) string {
	if !w.o.Reclaims || n%largeOf != 0 {
		return ""
	}
	noise := make([]byte, store.LargeValueBytes+n%store.LargeValueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(noise) // never fails
	return " " + base64.StdEncoding.EncodeToString(noise)
}

// reclaimNow runs the reclaimer's jobs on a store. A world is too short to make them due often, so the driver adds
// these runs to the member's own. An error is that of a fault, which the member notices by itself.
func (w *World) reclaimNow(ctx context.Context, db *store.DB) error {
	before := db.Metrics()
	if err := db.Merge(ctx); err != nil {
		return err
	}
	merged := db.Metrics()
	if err := db.FreeWaste(ctx); err != nil {
		return err
	}
	if merged.Compact.Count > before.Compact.Count {
		w.count("merges of the reclaimer")
	}
	if db.Metrics().BlobFiles.LiveSize < merged.BlobFiles.LiveSize {
		w.count("waste freed by the reclaimer")
	}
	return nil
}
