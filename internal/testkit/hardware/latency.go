package hardware

import (
	"math/rand/v2"
	"time"
)

// Latency is a distribution of delays. The zero value is no delay.
type Latency struct {
	// A delay is spread evenly from Min to Max. Without Max it is Min.
	Min, Max time.Duration

	// Spike is added to the share SpikeShare of all delays.
	Spike      time.Duration
	SpikeShare float64
}

// Around returns an uneven latency with the given mean. One delay in 50 is about six times as long.
func Around(mean time.Duration) Latency {
	if mean == 0 {
		return Latency{} // callers add no relay and no filter for this value
	}
	return Latency{Min: mean / 2, Max: mean * 13 / 10, Spike: 5 * mean, SpikeShare: 0.02}
}

// Draw returns one delay. If source is nil, it uses the global source.
func (l Latency) Draw(source *rand.Rand) time.Duration {
	random := rand.Float64
	if source != nil {
		random = source.Float64
	}
	delay := l.Min
	if l.Max > l.Min {
		delay += time.Duration(random() * float64(l.Max-l.Min))
	}
	if l.SpikeShare > 0 && random() < l.SpikeShare {
		delay += l.Spike
	}
	return delay
}

// Mean returns the mean of all delays.
func (l Latency) Mean() time.Duration {
	return (l.Min+max(l.Min, l.Max))/2 + time.Duration(l.SpikeShare*float64(l.Spike))
}

// timeFor returns how long n units take at a rate. The rate 0 is no limit.
func timeFor(n int64, perSecond float64) time.Duration {
	if perSecond == 0 {
		return 0
	}
	return time.Duration(float64(n) * float64(time.Second) / perSecond)
}
