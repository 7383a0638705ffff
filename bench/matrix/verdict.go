package matrix

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// A matrixCell is one kind of harm to one client in one scene.
type matrixCell struct {
	scene, client string
	kind          int
}

// An allowance says how much worse a cell may be in each run.
type allowance struct {
	most   int // in all
	excess int // over the worst run of each other system
}

// knownCells are still printed if they are worse, but fail the run only beyond their allowance. Design note 0016 gives
// the reason for each.
var knownCells = map[matrixCell]allowance{
	// One renewal.
	{"majority-log 15s", "patroni", failedCalls}: {most: 1, excess: 1},
	// The member may stop serving 10 s earlier than another system, but not for longer than the fault lasts.
	{"spent-disk 30s password", "clientv3/one", failedCalls}: {most: 60, excess: 20},
	// The shortest of three leases.
	{"leader-no-receive 15s", "clientv3/one", lostLeases}: {most: 1, excess: 1},
	// That one of three leases whose stream is at the vanished member.
	{"vanished 15s", "clientv3/all", lostLeases}: {most: 1, excess: 1},
}

// covers reports whether the allowance excuses the first system's runs.
func (a allowance) covers(counts [][]int) bool {
	limit := a.most
	for _, theirs := range counts[1:] {
		limit = min(limit, slices.Max(theirs)+a.excess)
	}
	return slices.Max(counts[0]) <= limit
}

// compareRuns takes the runs of each system. It returns a line for each cell in which the first is worse than another,
// or with -v for each cell with any harm.
func (m *matrix) compareRuns(s scene, runs [][]map[string]harm) (lines string, worse int) {
	for _, client := range slices.Sorted(maps.Keys(runs[0][0])) {
		for kind, name := range harmNames {
			counts := make([][]int, len(runs))
			var figures []string
			for i := range runs {
				for _, run := range runs[i] {
					counts[i] = append(counts[i], run[client][kind])
				}
				figures = append(figures, fmt.Sprint(m.compared[i].Name, " ", counts[i]))
			}
			verdict := ""
			if slices.ContainsFunc(counts[1:], func(theirs []int) bool { return isWorse(kind, counts[0], theirs) }) {
				verdict = "known"
				if !knownCells[matrixCell{s.String(), client, kind}].covers(counts) {
					verdict, worse = "WORSE", worse+1
				}
			}
			if verdict != "" || m.verbose && slices.Max(slices.Concat(counts...)) > 0 {
				lines += fmt.Sprintf("  %-5s  %-23s  %s: %s\n", verdict, client, name, strings.Join(figures, ", "))
			}
		}
	}
	return lines, worse
}

// isWorse reports whether Holdfast's median run has more harm than another system's worst. Once calls fail there too,
// their number depends on the moment of an election, so those of one more second count as scatter.
func isWorse(kind int, ours, theirs []int) bool {
	if kind == wrongReads { // neither chance nor another system excuses one
		return slices.Max(ours) > 0
	}
	limit := slices.Max(theirs)
	if kind == failedCalls && limit > 0 {
		limit += int(time.Second / callInterval)
	}
	return slices.Sorted(slices.Values(ours))[len(ours)/2] > limit
}
