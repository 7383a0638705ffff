package rows

import (
	"fmt"
	"os"
	"testing"
	"time"

	"holdfast/bench/stats"
	"holdfast/bench/systems"
)

// TestFloods runs the floods of the row careful as subtests, so that -run can select one. No put of the light client
// may fail.
func TestFloods(t *testing.T) {
	scale, wanted := map[string]scale{"full": fullScale, "short": shortScale}[os.Getenv("CARELESS")]
	if !wanted {
		t.Skip("by design: it needs CARELESS=full or CARELESS=short; make overload runs it")
	}
	dir := t.TempDir()
	compared, err := bothSystems(settings{binary: os.Getenv("HOLDFAST_BINARY")})
	if err != nil {
		t.Fatal(err)
	}
	run := &trial{scale: scale, dir: dir, system: compared[0]}
	for _, members := range []int{1, systems.ClusterSize} {
		for _, f := range floods {
			t.Run(fmt.Sprintf("%d/%s", members, f.name), func(t *testing.T) {
				r, err := run.besideFlood(t.Context(), f, members)
				if err != nil {
					t.Fatal(err)
				}
				t.Logf("p50 %v, p99 %v, afterwards %v; %d calls of the flood succeeded",
					stats.Percentile(r.waits, 0.5).Round(time.Millisecond),
					stats.Percentile(r.waits, 0.99).Round(time.Millisecond),
					r.after.Round(time.Millisecond), r.accepted)
				if r.failure != nil {
					t.Errorf("the light client's error is %v", r.failure)
				}
			})
		}
	}
}
