package sim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"holdfast/internal/testkit/hardware"
)

// unevenOf: one of this many seeds runs on slow and uneven hardware. The number is even, so these seeds have no lasting
// fault, whose time limits assume fast hardware.
const unevenOf = 10

// unevenHardware has names of package hardware.
var unevenHardware = []struct{ disk, link string }{
	{"uneven-storage", "zones"},
	{"good-volume", "regions"},
	{"sd-card", "zones"},
	{"hard-disk", "regions"},
}

// takeUnevenHardware sets the latencies of the n-th such world, and returns a line for its plan.
func (o *Options) takeUnevenHardware(t *testing.T, n uint64) string {
	names := unevenHardware[n%uint64(len(unevenHardware))]
	disk, errDisk := hardware.DiskNamed(names.disk)
	link, errLink := hardware.LinkNamed(names.link)
	if err := errors.Join(errDisk, errLink); err != nil {
		t.Fatal(err)
	}
	o.SyncLatency, o.LinkDelay = disk.SyncLatency(), link.Delay
	return fmt.Sprintf("  throughout: the disk %s and the links %s\n", disk.Name, link.Name)
}

// latency draws a delay. The zero Latency takes no random number, so it leaves the run of a seed as it is.
func (c *source) latency(l hardware.Latency) time.Duration {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return l.Draw(c.rng)
}
