package matrix

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/bench/gate"
)

// compareRuns takes the runs of this build, of etcd, and perhaps of a release. It returns a line for each cell in which
// this build has more harm than another system, or with -v for each cell with any harm. It counts the cells that block.
func (m *matrix) compareRuns(runs [][]map[string]harm) (lines string, worse int) {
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
			ours, others := counts[0], counts[1:]
			verdict := ""
			switch {
			case blocks(kind, ours, others):
				verdict = "WORSE"
				worse++
			case slices.ContainsFunc(others, func(theirs []int) bool { return sum(ours) > sum(theirs) }):
				verdict = "trend"
			}
			if verdict != "" || m.verbose && sum(slices.Concat(counts...)) > 0 {
				lines += fmt.Sprintf("  %-5s  %-23s  %s: %s\n", verdict, client, name, strings.Join(figures, ", "))
			}
		}
	}
	return lines, worse
}

// blocks reports whether one kind of harm to one client fails the run. Each slice has a count for each run. The first
// of the others is etcd, whose harm is the bound.
func blocks(kind int, ours []int, others [][]int) bool {
	switch kind {
	case wrongReads: // neither chance nor another system excuses one
		return slices.Max(ours) > 0
	case deadWatches: // no release excuses one, but some libraries lose their watches with every server
		return gate.MoreOften(ours, others[0])
	default: // gate.G2
		return gate.MoreOften(ours, slices.Concat(others...))
	}
}

func sum(counts []int) (total int) {
	for _, count := range counts {
		total += count
	}
	return total
}
