package doctor

import (
	"maps"
	"slices"
	"strings"

	"holdfast/internal/holdfastpb"
)

// SharedFlags returns the settings for a new member: those that at least half of the reporting members have, each with
// its most frequent value. So one member that lacks a setting does not pass its fault on.
func SharedFlags(o *holdfastpb.OverviewResponse) (shared []string) {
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
		if flags := byName[name]; 2*len(flags) >= reporting {
			shared = append(shared, slices.MaxFunc(flags, func(a, b string) int { return holders[a] - holders[b] }))
		}
	}
	return shared
}
