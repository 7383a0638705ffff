package transport

import (
	"context"
	"sync"
	"time"

	"holdfast/internal/lib/throttle"
)

// tokenBucket is a token bucket that limits the bytes sent per second. A request may be larger than the
// available tokens. The next callers then wait until the debt is paid.
type tokenBucket struct {
	rate float64 // bytes per second; 0 means no limit
	mu   struct {
		sync.Mutex
		tokens float64
		at     time.Time // time of the last update of tokens
	}
}

// burstTime is the time for which unused tokens accumulate.
const burstTime = 100 * time.Millisecond

// take waits until n more bytes may be sent.
func (b *tokenBucket) take(ctx context.Context, n int) error {
	for b.rate > 0 && ctx.Err() == nil {
		b.mu.Lock()
		now := time.Now()
		tokens := min(b.mu.tokens+b.rate*now.Sub(b.mu.at).Seconds(), b.rate*burstTime.Seconds())
		if tokens >= 0 {
			b.mu.tokens, b.mu.at = tokens-float64(n), now
			b.mu.Unlock()
			break
		}
		b.mu.Unlock()
		throttle.Sleep(ctx, time.Duration(-tokens/b.rate*float64(time.Second))+time.Millisecond)
	}
	return ctx.Err()
}
