package rows

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
)

// turnedAway returns how often the members with a log in dir have begun to turn their clients away. It removes the logs,
// so that the next trial begins with none.
func turnedAway(dir string) (times int, err error) {
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	for _, path := range logs {
		log, err := os.ReadFile(path)
		if err == nil {
			err = os.Remove(path)
		}
		if err != nil {
			return 0, err
		}
		times += bytes.Count(log, []byte(`"clients-should-move":true`))
	}
	return times, err
}

const turnedAwayMetric = "clients turned away"

// withTurnedAway adds a figure to those of a trial if a member has turned clients away, though the row has no fault.
func (t *trial) withTurnedAway(figures []figure) ([]figure, error) {
	times, err := turnedAway(t.dir)
	if times > 0 && !strings.HasPrefix(t.row, "fault-") {
		figures = append(figures, figure{metric: turnedAwayMetric, unit: "times", value: float64(times)})
	}
	return figures, err
}
