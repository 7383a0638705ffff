package doctor

import (
	"fmt"
	"strings"
	"testing"
)

// A side is called the restored one only if the other side answers, and did not begin with a restore too.
func TestRestoredSide(t *testing.T) {
	t.Parallel()
	const restored = "holdfast_restored 1\n"
	for _, other := range []struct {
		answers bool
		metrics string
		named   bool
	}{{answers: true, named: true}, {answers: true, metrics: restored}, {answers: false}} {
		c := model{{id: 1, running: true, index: 10}, {id: 2, running: other.answers, index: 10}}
		o := c.overview(c[0])
		o.Members[0].Metrics = restored + `holdfast_peer_foreign{To="2"} 1` + "\n"
		o.Members[1].Metrics = other.metrics
		steps := fmt.Sprint(Summarize(o, nil).Verdict.Steps)
		if strings.Contains(steps, "began with a restore") != other.named ||
			!strings.Contains(steps, "restore the members that were left out") {
			t.Errorf("with %+v: %s", other, steps)
		}
	}
}
