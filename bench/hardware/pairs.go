package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/internal/testkit/launch"
)

// A work is what the clients of one kind of user do.
type work struct {
	// prepare creates the clients and their data, and returns the part that is measured.
	prepare func(ctx context.Context, l *load) (run func(), err error)
	// unpaced means that a faster server gets more requests.
	unpaced bool
	// target is set instead of prepare for a work that the other servers cannot do.
	target target
}

var works = map[string]work{
	"bulk-3k":    {prepare: bulk(3000, 500), unpaced: true},
	"bulk-100k":  {prepare: bulk(100_000, 50), unpaced: true},
	"bulk-1m":    {prepare: bulk(1_000_000, 6), unpaced: true},
	"far-client": {prepare: farClient, unpaced: true},
	"readers":    {prepare: readers},

	"kubernetes": {prepare: kubernetes},
	"idle":       {prepare: idle},
	"patroni":    {prepare: patroni},
	"registry":   {prepare: registry},
	"locks":      {prepare: locks},
	"sequential": {prepare: sequential, unpaced: true},

	"busy":     {prepare: besideWriters(64, 1000), unpaced: true},
	"import":   {prepare: besideWriters(4, 100_000), unpaced: true},
	"overload": {prepare: besideWriters(100, 100_000), unpaced: true},
	"snapshot": {prepare: besideChore("snapshot", saveSnapshot)},
	"defrag":   {prepare: besideChore("defrag", defragment)},
	"reboot":   {prepare: reboot},

	"observers":        {target: besideObservers(func(context.Context, *launch.Cluster) error { return nil })},
	"faulty-observers": {target: besideObservers(harmObservers)},
	"site-loss":        {target: loseSite},
}

// A setup is a cluster's hardware, in the names of package hardware.
type setup struct {
	members     int
	disk, links string
}

var setups = map[string]setup{
	"fast":             {3, "fast", ""},
	"good-volume":      {3, "good-volume", ""},
	"small-volume":     {3, "small-volume", ""},
	"uneven-storage":   {1, "uneven-storage", ""},
	"stalling-storage": {1, "stalling-storage", ""},
	"hard-disk":        {3, "hard-disk", ""},
	"sd-card":          {1, "sd-card", ""},
	"zones":            {3, "good-volume", "zones"},
	"regions":          {3, "good-volume", "regions"},
	"lossy":            {3, "good-volume", "lossy"},
}

// usualPairs run if none is named.
var usualPairs = []string{
	"kubernetes@small-volume", "kubernetes@sd-card", "kubernetes@zones",
	"patroni@hard-disk", "patroni@regions",
	"registry@small-volume", "registry@zones",
	"locks@uneven-storage", "locks@stalling-storage", "locks@regions",
	"sequential@good-volume", "sequential@hard-disk",
	"idle@zones", "readers@regions",
	"snapshot@small-volume", "import@sd-card+used", "overload@sd-card+used", "reboot@hard-disk",
	"observers@good-volume", "faulty-observers@good-volume", "site-loss@regions",
}

type pair struct {
	name string
	work
	setup
}

func pairsNamed(names []string) (pairs []pair, err error) {
	if len(names) == 0 {
		names = usualPairs
	}
	for _, name := range names {
		workName, setupName, _ := strings.Cut(strings.TrimSuffix(name, usedSuffix), "@")
		w, isWork := works[workName]
		s, isSetup := setups[setupName]
		if !isWork || !isSetup {
			return nil, fmt.Errorf("%q is no pair: write WORK@HARDWARE\n%s", name, choices())
		}
		if w.target != nil && strings.HasSuffix(name, usedSuffix) {
			return nil, fmt.Errorf("%s runs only on a new cluster: remove %s", workName, usedSuffix)
		}
		pairs = append(pairs, pair{name, w, s})
	}
	return pairs, nil
}

func choices() string {
	return fmt.Sprintf("work: %s\nhardware, which may end in +used: %s",
		strings.Join(slices.Sorted(maps.Keys(works)), ", "), strings.Join(slices.Sorted(maps.Keys(setups)), ", "))
}
