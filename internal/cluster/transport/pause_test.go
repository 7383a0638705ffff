package transport

import (
	"testing"
	"time"
)

// Only data for a distant observer waits, and one slow probe does not make an observer distant.
func TestDataPause(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		observer   bool
		roundTrips []time.Duration
		want       time.Duration
	}{
		{false, []time.Duration{70 * ms}, 0},
		{true, nil, 0},
		{true, []time.Duration{2 * ms, 500 * ms}, 0},
		{true, []time.Duration{35 * ms}, 2 * ms},
		{true, []time.Duration{300 * ms}, 4 * ms},
	} {
		var p peer
		p.observer.Store(c.observer)
		for _, roundTrip := range c.roundTrips {
			p.mu.clock.add(0, roundTrip)
		}
		if got := p.dataPause(); got != c.want {
			t.Errorf("%+v gives a pause of %v", c, got)
		}
	}
}
