package integrity

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// The scrubber slowly reads the whole store. It finds what the running digest cannot: data that the disk has lost after
// it was written and that no client reads. It reads tables without any cache. It reads records through Pebble's block
// cache, which one pass over everything does not flush, and leaves the row cache alone.

// scrubStartDelay is how long the scrubber waits after a start, so that it does not compete with the work of the start.
const scrubStartDelay = time.Minute

// scrubCheckInterval is how often the scrubber checks whether a pass is due.
const scrubCheckInterval = 10 * time.Second

// errInterrupted ends a pass because the node stops or a snapshot has replaced the store.
var errInterrupted = errors.New("the scrub was interrupted")

// runScrubber calls scrub at intervals until ctx ends, so that damage in data that nobody reads is found. A
// failure stops the member.
func (g *Guard) runScrubber(ctx context.Context) {
	if g.node.Settings.ScrubInterval <= 0 {
		return
	}
	for pause := scrubStartDelay; clock.Sleep(ctx, g.node.Clock, pause) == nil; pause = scrubCheckInterval {
		if g.node.Damaged() {
			continue
		}
		if err := g.scrub(ctx); err != nil && !errors.Is(err, errInterrupted) {
			g.node.Fail(fmt.Errorf("scrub the store: %w", err))
			return
		}
	}
}

// scrub makes a pass if one is due, or continues an interrupted one. A pass reads every table, then checks that the
// records fit together. If they do not, the keys are compared with those of the other members.
func (g *Guard) scrub(ctx context.Context) error {
	h, err := g.node.Hold()
	if err != nil {
		return err
	}
	defer h.Release()
	db := h.DB
	progress, known, err := db.Scrubbed()
	if err != nil {
		return err
	}
	now := g.node.Clock.Wall().Unix()
	switch {
	case !known:
		return g.recordScrub(db, store.Scrubbed{Finished: now}) // a new store was written just now
	case !progress.Running && progress.Finished <= now && now-progress.Finished < int64(g.node.Settings.ScrubInterval/time.Second):
		return nil
	case !progress.Running:
		progress = store.Scrubbed{Finished: progress.Finished, Running: true}
		if err := g.recordScrub(db, progress); err != nil {
			return err
		}
	}
	started := g.node.Clock.Now()
	wait := func(d time.Duration) error { return clock.Sleep(ctx, g.node.Clock, d) }
	scan := throttle.Scan{Share: throttle.Scrubbing, Now: g.node.Clock.Now, Wait: wait, Resumed: started}
	reading := &readThrottle{guard: g, store: h, Scan: scan}
	if err := g.scrubTables(db, &progress, reading); err != nil {
		return err
	}
	problems := 0
	report := func(problem string) {
		if problems++; problems <= maxProblems {
			g.Logger.Error("the store is inconsistent", zap.String("problem", problem))
		}
	}
	totals, err := h.KV.CheckThrottled(mvcc.CheckOptions{Pause: reading.pause, Report: report, MayPin: g.node.MayPin})
	if err != nil {
		return g.countDamage(err)
	}
	g.Metrics.scrubProblems.Add(float64(problems))
	g.Metrics.scrubPasses.Inc()
	if problems > 0 {
		g.compareAfterScrub(ctx, problems)
	}
	g.Logger.Info("finished scrubbing the store", zap.Int64("bytes", reading.bytes),
		zap.Duration("took", g.node.Clock.Now()-started), zap.Int("problems", problems),
		zap.Bool("totals-compared", totals))
	return g.recordScrub(db, store.Scrubbed{Finished: g.node.Clock.Wall().Unix()})
}

// recordScrub records the beginning or the end of a pass durably. The progress in between becomes
// durable with the next flush.
func (g *Guard) recordScrub(db *store.DB, at store.Scrubbed) error {
	if err := db.SetScrubbed(at); err != nil {
		return err
	}
	if db.SpaceToFlush() != nil {
		return nil // a later flush writes the record
	}
	return db.Flush()
}

// maxProblems is how many problems of a pass are logged individually.
const maxProblems = 20

// scrubTables reads every block of every table, in the order of their numbers, to find damage. It begins at
// progress.Next and records its progress, so that an interrupted pass resumes. Tables that are written in the meantime
// are left to the next pass.
func (g *Guard) scrubTables(db *store.DB, progress *store.Scrubbed, r *readThrottle) error {
	tables, err := db.Tables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		if t.Number < progress.Next {
			continue
		}
		if err := db.CheckTable(t, r.pause); err != nil {
			return g.countDamage(err)
		}
		progress.Next = t.Number + 1
		if err := db.SetScrubbed(*progress); err != nil {
			return err
		}
	}
	return nil
}

// countDamage counts err if it is damage, and returns it.
func (g *Guard) countDamage(err error) error {
	if _, damage := errors.AsType[*store.Corruption](err); damage {
		g.Metrics.scrubProblems.Inc()
	}
	return err
}

// readThrottle makes a long read pause between its pieces.
type readThrottle struct {
	throttle.Scan
	guard *Guard
	store *node.Handle
	bytes int64
}

// pause is called before a piece of this many bytes is read. It sleeps as long as ScrubBytes and its share demand,
// and returns errInterrupted if the node stops or the store was replaced.
func (r *readThrottle) pause(bytes int) error {
	r.bytes += int64(bytes)
	r.guard.Metrics.scrubBytes.Add(float64(bytes))
	least := time.Duration(float64(bytes) / float64(r.guard.node.Settings.ScrubBytes) * float64(time.Second))
	if r.Pause(least) != nil || r.store.Err() != nil {
		return errInterrupted
	}
	return nil
}
