package doctor

import (
	"maps"
	"slices"
	"strings"

	"holdfast/internal/holdfastpb"
)

// SharedFlags returns the settings for a new member: those that most of the reporting members have with one value.
// differing names the others, because a value of a single member may be a fault, or a file of its own.
func SharedFlags(o *holdfastpb.OverviewResponse) (shared, differing []string) {
	reporting, holders := 0, map[string]int{}
	byName := map[string][]string{}
	for _, m := range o.GetMembers() {
		if m.Details == nil {
			continue
		}
		reporting++
		for _, flag := range m.Details.SharedFlags {
			name, _, _ := strings.Cut(flag, "=")
			byName[name] = append(byName[name], flag)
			holders[flag]++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		usual := slices.MaxFunc(byName[name], func(a, b string) int { return holders[a] - holders[b] })
		if 2*holders[usual] > reporting {
			shared = append(shared, usual)
		} else {
			differing = append(differing, name)
		}
	}
	return shared, differing
}
