package node

import (
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/forecast"
)

// spaceForecast predicts when the disk or the quota is full.
type spaceForecast struct {
	mu struct {
		sync.Mutex
		series forecast.Series
	}

	// The last warning. These belong to the flusher.
	warnedAt, warnedOf time.Duration
}

// observe records how many bytes are left under a limit, and logs a warning if they will run out. It warns again when
// half of the announced time is gone, but at most once a minute.
func (f *spaceForecast) observe(n *env, limit string, bytes int64) {
	now := n.now()
	f.mu.Lock()
	f.mu.series.Add(now, bytes)
	f.mu.Unlock()
	left, since := f.timeLeft(), now-f.warnedAt
	if left == forecast.Horizon || bytes <= 0 || since < time.Minute {
		return
	}
	if left < f.warnedOf/2 || since > f.warnedOf/2 {
		f.warnedAt, f.warnedOf = now, left
		n.logger.Warn("space is running out; \"holdfast status\" names the prefix that grows",
			zap.String("limit", limit), zap.Duration("time-left", left.Round(time.Second)),
			zap.Int64("bytes-left", bytes))
	}
}

func (f *spaceForecast) timeLeft() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.series.TimeLeft()
}
