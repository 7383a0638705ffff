package metric

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// Reported values are read anew at each gathering. A label that is not UTF-8 costs only its own value.
func TestCollect(t *testing.T) {
	registry, calls := prometheus.NewRegistry(), 0.0
	Collect(registry, func(r Report) {
		calls++
		r.Counter("calls", "Calls.", calls)
		r.Gauge("client", "Clients.", Bool(true), "name", "a", "role", "b")
		r.Gauge("client", "Clients.", 1, "name", "\xff", "role", "b")
	})
	for _, want := range [][]string{{"calls COUNTER 1", "client GAUGE 1 name=a role=b"}, {"calls COUNTER 2", "client GAUGE 1 name=a role=b"}} {
		families, err := registry.Gather()
		var got []string
		for _, f := range families {
			for _, m := range f.Metric {
				line := fmt.Sprint(f.GetName(), " ", f.GetType(), " ", m.Gauge.GetValue()+m.Counter.GetValue())
				for _, l := range m.Label {
					line += " " + l.GetName() + "=" + l.GetValue()
				}
				got = append(got, line)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("gathered %q, want %q: %v", got, want, err)
		}
	}
}
