package launch

import (
	"context"
	"time"

	"holdfast/internal/lib/throttle"
)

// firstScanTime is ample for a small store, whose scan begins a quarter of a second after the member's start.
const firstScanTime = 2 * time.Second

// AllowFirstScan must precede the restart that a Fault with ColdStore needs. Holdfast reads a new store once, to look
// for large values. A member that stops earlier does that after its restart, and so fills its cache again. No release
// reports the end of that scan, so this waits for a fixed time.
func AllowFirstScan(ctx context.Context) { throttle.Sleep(ctx, firstScanTime) }
