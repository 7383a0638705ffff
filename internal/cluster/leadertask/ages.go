package leadertask

import (
	"time"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// ages tells which revisions are older than a period. Its times are cluster times, which continue after a restart and
// never run faster than real time. So a revision is at least as old as it seems, whatever the wall clocks do. A
// revision before the first sample has no known age, and counts as young until that sample is old.
type ages struct {
	period time.Duration
	// samples ascend. The first is the newest one that is older than the period, if any is.
	samples []revisionSample
}

// revisionSample says that a revision existed at a cluster time.
type revisionSample struct {
	at       time.Duration
	revision ident.Revision
}

// add samples the applied revision, and forgets the samples that a later one has replaced as the newest old one.
func (a *ages) add(applied store.Applied, now time.Duration) {
	if n := len(a.samples); n == 0 || a.samples[n-1].revision < applied.Revision {
		a.samples = append(a.samples, revisionSample{time.Duration(applied.Elapsed), applied.Revision})
	}
	for len(a.samples) > 1 && a.samples[1].at <= now-a.period {
		a.samples = a.samples[1:]
	}
}

// old returns the last revision that is known to be older than the period, or 0.
func (a *ages) old(now time.Duration) ident.Revision {
	if len(a.samples) == 0 || a.samples[0].at > now-a.period {
		return 0
	}
	return a.samples[0].revision
}

// needsEntry reports whether the log should get the present time. A new leader or a restart continues from the last
// entry, so history would not age while nothing is written. Once all history is old, an idle cluster stays idle.
func (a *ages) needsEntry(applied store.Applied, now time.Duration) bool {
	logged, newest := time.Duration(applied.Elapsed), a.samples[len(a.samples)-1]
	young := newest.revision > max(applied.Compacted, 1) && logged-newest.at < a.period
	return young && now-logged >= min(a.period, longestInterval)/10
}

// Each member keeps its samples and its shortage.before in a local record. Otherwise members that often restart would
// never compact. Numbers are big endian:
//
//	m "local/compactor" 00  ->  version (1: 1) | shortage.before (8) | for each: time (8), revision (8) | crc32c (4)
const (
	compactorVersion = 1
	sampleLen        = 2 * 8
	// savedSamples limits the size of the record: its samples are at least this fraction of the period apart.
	savedSamples = 64
)

var compactorKey = store.LocalKey("compactor")

// record returns the local record.
func (c *Compactor) record() []byte {
	b := codec.AppendUint64s([]byte{compactorVersion}, uint64(c.shortage.before))
	var next time.Duration
	for _, s := range c.ages.samples {
		if s.at >= next {
			b, next = codec.AppendUint64s(b, uint64(s.at), uint64(s.revision)), s.at+c.ages.period/savedSamples
		}
	}
	return codec.Seal(b)
}

// load reads the local record. Without a sound one all history counts as young, which is safe.
func (c *Compactor) load(db *store.DB) error {
	b, found, err := store.Get(db, compactorKey, "read the ages of revisions")
	if !found {
		return err
	}
	r := codec.Open(b, compactorVersion)
	before, samples := ident.Revision(r.Uint64()), []revisionSample(nil)
	for r.Left() >= sampleLen {
		samples = append(samples, revisionSample{time.Duration(r.Uint64()), ident.Revision(r.Uint64())})
	}
	if err := store.CheckRecord(&r, "the record of the ages of revisions is damaged"); err != nil {
		return err
	}
	c.shortage.before, c.ages.samples = before, samples
	return nil
}

// save writes the local record without a sync. The store makes its writes durable in their order, so after a crash the
// record names no revision that the store lacks.
func save(db *store.DB, record []byte) (err error) {
	defer store.Recover(&err)
	return db.Set(compactorKey, record, pebble.NoSync)
}
