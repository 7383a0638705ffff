package rows

import (
	"os"
	"testing"
	"time"

	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// TestCarefulClient runs a careful client at each of three members beside every careless load. No careful
// client may get an error or lose its lease. With CARELESS=full the loads have their full size, and no member may turn
// its clients away.
func TestCarefulClient(t *testing.T) {
	if testing.Short() {
		t.Skip("it runs three members under load")
	}
	dir := t.TempDir()
	compared, err := bothSystems(settings{binary: os.Getenv("HOLDFAST_BINARY")})
	if err != nil {
		t.Fatal(err)
	}
	run := &trial{scale: smokeScale, dir: dir, system: compared[0]}
	run.scale.Careless = carelessScale{Keys: 30_000, Bytes: 8_000_000, Guessers: 300, Lasting: time.Second}
	full := os.Getenv("CARELESS") == "full"
	if full {
		run.scale = fullScale
	}
	c, err := launch.StartCluster(t.Context(), run.config(systems.ClusterSize))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := run.besideCareless(t.Context(), c.Members, func(l careless, waits carefulWaits) error {
		t.Logf("beside %s: longest wait %v, for a keep-alive %v", l.name, waits.longest.Round(time.Millisecond), waits.renewal.Round(time.Millisecond))
		if waits.err != nil {
			t.Errorf("beside %s: %v", l.name, waits.err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if full { // the short form runs beside other tests, which can stall a member
		if times, err := turnedAway(dir); times > 0 || err != nil {
			t.Errorf("members have turned their clients away %d times: %v", times, err)
		}
	}
}
