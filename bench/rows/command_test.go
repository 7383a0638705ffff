package rows

import (
	"strings"
	"testing"
	"time"

	"holdfast/bench/systems"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

// TestUnusedFlags: a flag that no chosen row uses is refused.
func TestUnusedFlags(t *testing.T) {
	for args, refused := range map[string]bool{
		"-rows put-1 -sync-delay 1ms":                 true,
		"-rows put-1,members-put -sync-delay 1ms":     false,
		"-rows kube-apiserver -encrypted-values":      true,
		"-rows kube-20k -encrypted-values -members 1": false,
		"-rows kube-start -lasting 1s":                true,
		"-rows put-1 -keys 5":                         true,
		"-keys 5 -short":                              false,
		"-chart x.svg":                                true,
	} {
		s, err := parse(strings.Fields(args))
		if err != nil {
			t.Fatal(err)
		}
		chosen, err := chooseRows(s.rows)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkFlagsApply(s.given, chosen); (err != nil) != refused {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// The delays of the flags are uneven, and have the given means. Without the flags, a cluster has none.
func TestDelaysAreUneven(t *testing.T) {
	added := (&trial{shape: shape{syncDelay: time.Millisecond, roundTrip: time.Millisecond}}).config(3).Hardware
	for _, delay := range []hardware.Latency{added.Sync, added.RoundTrip} {
		if delay.Mean() != time.Millisecond || delay.Max <= delay.Min {
			t.Errorf("a delay of 1 ms is %+v", delay)
		}
	}
	if plain := new(trial).config(3).Hardware; plain != (launch.Hardware{}) {
		t.Errorf("without the flags, the hardware is %+v", plain)
	}
}

// TestMissingFigure: the table does not show a zero for a system that was not measured.
func TestMissingFigure(t *testing.T) {
	ours := systems.System{Server: launch.Server{Name: "holdfast"}}
	r := newReport(settings{}, "", []systems.System{ours, {Server: launch.Server{Name: "etcd"}}})
	r.add("row", ours, []figure{{metric: "rate", unit: "op/s", value: 12}})
	var table strings.Builder
	if err := r.writeTable(&table); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(strings.Fields(table.String()), " "); !strings.Contains(got, "row rate op/s 12.0 - -") {
		t.Errorf("the table is %q", got)
	}
}
