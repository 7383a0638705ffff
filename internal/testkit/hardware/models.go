package hardware

import (
	"fmt"
	"strings"
	"time"
)

const (
	us = time.Microsecond
	ms = time.Millisecond
	mb = 1e6
)

// DiskModel describes a block device. The zero value has no limits.
type DiskModel struct {
	Name        string
	Read, Write Limits
	Flush       Latency       // occupies the device; zero for a device without a volatile cache
	Seek        Latency       // occupies it for a request that does not continue the last one
	Credit      time.Duration // the idle time that a throttle lets its user save up
}

// Limits are those of a device's reads, or of its writes. A zero means no limit.
type Limits struct {
	IOPS, BytesPerSecond float64
	Latency              Latency // of each request; it overlaps with that of other requests
}

// SyncLatency approximates a sync of one block on the idle device, for tests that only delay syncs.
func (m DiskModel) SyncLatency() Latency {
	var sum Latency
	for _, part := range []Latency{m.Write.Latency, m.Seek, m.Flush} {
		sum.Min += part.Min
		sum.Max += max(part.Min, part.Max)
		if part.Spike > sum.Spike {
			sum.Spike, sum.SpikeShare = part.Spike, part.SpikeShare
		}
	}
	return sum
}

// The two volumes have the limits of AWS gp3 and of Azure P6 without burst credits. All other figures are typical
// values, and not measurements.
var disks = []DiskModel{
	{Name: "fast"},
	{
		Name:   "good-volume",
		Read:   Limits{3000, 125 * mb, Around(600 * us)},
		Write:  Limits{3000, 125 * mb, Around(ms)},
		Credit: 50 * ms,
	},
	{
		Name:   "small-volume",
		Read:   Limits{240, 50 * mb, Around(2 * ms)},
		Write:  Limits{240, 50 * mb, Around(2 * ms)},
		Credit: 50 * ms,
	},
	{
		Name:  "uneven-storage",
		Read:  Limits{2000, 100 * mb, Around(2 * ms)},
		Write: Limits{IOPS: 2000, BytesPerSecond: 100 * mb},
		Flush: Latency{Min: 5 * ms, Max: 150 * ms},
	},
	{
		Name:  "stalling-storage",
		Flush: Latency{Spike: 500 * ms, SpikeShare: 0.5},
	},
	{
		Name:  "hard-disk",
		Read:  Limits{BytesPerSecond: 120 * mb},
		Write: Limits{BytesPerSecond: 120 * mb},
		Seek:  Latency{Min: ms, Max: 9 * ms},
		Flush: Latency{Max: 8 * ms},
	},
	{
		Name:  "sd-card",
		Read:  Limits{IOPS: 1500, BytesPerSecond: 40 * mb},
		Write: Limits{IOPS: 500, BytesPerSecond: 10 * mb},
		Flush: Latency{Min: ms, Max: 4 * ms, Spike: 100 * ms, SpikeShare: 0.005},
	},
}

// Link describes each direction between two sites. The zero value has no limits.
type Link struct {
	Name          string
	Delay         Latency // one way
	BitsPerSecond float64
	Queue         time.Duration // a packet that would wait longer for its share of the bandwidth is dropped
	Loss          float64       // the share of packets that are dropped at random
}

var links = []Link{
	{Name: "zones", Delay: Around(750 * us), BitsPerSecond: 5e9, Queue: 20 * ms},
	{Name: "regions", Delay: Latency{Min: 34 * ms, Max: 36 * ms}, BitsPerSecond: 100e6, Queue: 100 * ms},
	{Name: "lossy", Delay: Latency{Min: 30 * ms, Max: 40 * ms}, BitsPerSecond: 20e6, Queue: 100 * ms, Loss: 0.01},
}

// DiskNamed returns the model of a disk. Its error lists the names.
func DiskNamed(name string) (DiskModel, error) {
	return named("disk", name, disks, func(m DiskModel) string { return m.Name })
}

// LinkNamed returns the model of a link. Its error lists the names.
func LinkNamed(name string) (Link, error) {
	return named("link", name, links, func(l Link) string { return l.Name })
}

func named[T any](kind, name string, models []T, nameOf func(T) string) (none T, err error) {
	var names []string
	for _, model := range models {
		if nameOf(model) == name {
			return model, nil
		}
		names = append(names, nameOf(model))
	}
	return none, fmt.Errorf("no %s is called %q: choose one of %s", kind, name, strings.Join(names, ", "))
}
