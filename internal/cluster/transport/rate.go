package transport

import (
	"context"

	"golang.org/x/time/rate"
)

// newPace returns a limiter of bytes that saves up at most a tenth of a second. 0 means no limit.
func newPace(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond == 0 {
		return rate.NewLimiter(rate.Inf, MaxChunkBytes)
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(1+bytesPerSecond/10, MaxChunkBytes)))
}

// keepPace waits until n more bytes may be sent.
func keepPace(ctx context.Context, pace *rate.Limiter, n int) error {
	for ; n > 0; n -= pace.Burst() {
		if err := pace.WaitN(ctx, min(n, pace.Burst())); err != nil {
			return err
		}
	}
	return ctx.Err()
}
