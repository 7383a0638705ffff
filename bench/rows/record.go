package rows

import (
	"flag"
	"fmt"
	"slices"

	"holdfast/bench/record"
	"holdfast/bench/stats"
	"holdfast/bench/systems"
)

// methodOf returns the command with the flags that shape the work.
func methodOf(flags *flag.FlagSet) string {
	method := "go run -C bench ."
	flags.Visit(func(f *flag.Flag) {
		if !slices.Contains([]string{"rows", "json", "chart", "dir", "holdfast"}, f.Name) {
			method += fmt.Sprintf(" -%s=%s", f.Name, f.Value)
		}
	})
	return method
}

// beginRecord returns nil unless the run is a fair comparison with etcd (B1).
func beginRecord(s settings, etcd systems.System) *record.Run {
	besideEtcd := s.peerIsEtcd() && !s.alone
	if !besideEtcd || s.with != "" || s.profile != "" {
		return nil
	}
	return record.Begin(s.method, s.binary, etcd.Binary)
}

// save records the medians of a row.
func (r *report) save(run *record.Run, row string) error {
	figures := record.NewFigures()
	for _, l := range r.order {
		for system, medians := range map[string]map[string]float64{"holdfast": figures.Holdfast, r.Peer: figures.Etcd} {
			if k := key(row, l.Metric, system); len(r.values[k]) > 0 && r.open[k] == "" {
				medians[l.Metric] = stats.Median(r.values[k])
			}
		}
	}
	return run.Save(row, figures)
}
