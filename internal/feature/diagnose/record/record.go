package record

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/lib/metric"
	"holdfast/internal/lib/wakeup"
)

// MaxBytes is the size of a record on a large disk.
const MaxBytes = 32 << 20

// Record is the record of one member. All methods may be called from any goroutine.
type Record struct {
	// Calls is the sample of the current period's calls.
	Calls Sampler

	name                             string // of the member
	events, backups, recent, minutes *series
	config                           atomic.Pointer[Config] // nil before Start

	wake, closing, done chan struct{}
	abandoned           atomic.Bool // Close has returned, so the writer must not touch the directory again
	failing             atomic.Bool

	mu struct {
		sync.Mutex
		closed      bool
		allowances  map[event.Kind]*allowance
		lastBackups []*holdfastpb.RecordedEvent // the oldest first
		crashes     []int64                     // the times of those before this start; see recentCrashes
		jobCalls    []jobCall                   // the last range deletions
		episodes    map[episodeKey]*openEpisode
		unhealthy   bool // see noteDisturbance
		disturbed   time.Time
	}

	// periods has its own lock, so that Report never waits for the work on a period.
	periods struct {
		sync.Mutex
		minute   *holdfastpb.Period // the periods of the current minute so far; may be nil
		detector detector
		findings map[string]beganFinding // by id
	}
}

// Config says where a member writes its record.
type Config struct {
	FS       vfs.FS
	Path     string
	MaxBytes int64 // at most the constant MaxBytes
	Release  string
	NameOf   func(ident.MemberID) string // must not block
	Logger   *zap.Logger
}

// New returns the record of the member with this name. Until Start it keeps the latest items in memory.
func New(name string) *Record {
	r := &Record{
		name:    cleanText(name, maxNameBytes),
		events:  newSeries("events", 16),
		backups: newSeries("backups", 4),
		recent:  newSeries("seconds", 8),
		minutes: newSeries("minutes", 100),
		wake:    make(chan struct{}, 1),
		closing: make(chan struct{}),
		done:    make(chan struct{}),
	}
	r.mu.allowances = map[event.Kind]*allowance{}
	r.mu.episodes = map[episodeKey]*openEpisode{}
	r.periods.findings = map[string]beganFinding{}
	r.periods.detector.failed = map[Failure]*burst{}
	r.periods.detector.deleted.trees = map[string]*deletionBurst{}
	return r
}

// Open returns the record at path for reading. name stands for it in gaps. The result must not be started or closed.
func Open(name string, fs vfs.FS, path string) *Record {
	r := New(name)
	r.config.Store(&Config{FS: fs, Path: path})
	return r
}

// folder returns the place of the files, or nil before Start.
func (r *Record) folder() *folder {
	if c := r.config.Load(); c != nil {
		return &folder{c.FS, c.Path}
	}
	return nil
}

// Start records the start of the member, and begins to write. It does not wait for the disk (R1).
func (r *Record) Start(c Config) {
	r.config.Store(&c)
	r.report(event.Started, "%s started with release %s", r.name, c.Release)
	go r.run(c)
}

// closePatience is how long a stop waits for the last items to be written.
const closePatience = time.Second

// Close records that the member stops, because of failure unless that is nil. Later events are dropped.
func (r *Record) Close(failure error) {
	if r.config.Load() == nil {
		return
	}
	r.periods.Lock()
	r.endMinute()
	r.periods.Unlock()
	for _, e := range r.openEpisodes() {
		r.add(r.events, time.Now().UnixMilli(), e)
	}
	if failure == nil || errors.Is(failure, context.Canceled) { // a signal cancels a start
		r.report(event.Stopped, "%s was stopped", r.name)
	} else {
		r.report(event.Failed, "%s stopped itself after an error: %v", r.name, failure)
	}
	close(r.closing)
	select {
	case <-r.done:
	case <-time.After(closePatience):
	}
	r.abandoned.Store(true)
}

// encode returns the frame of an item.
func encode(at int64, item proto.Message) frame {
	body, err := proto.Marshal(item)
	invariant.Check(err == nil, "an item of the record has a text that did not pass cleanText: %v", err)
	return newFrame(at, body)
}

// add queues an item for the writer.
func (r *Record) add(to *series, at int64, item proto.Message) {
	to.add(encode(at, item))
	wakeup.Signal(r.wake)
}

func (r *Record) allSeries() []*series { return []*series{r.events, r.backups, r.recent, r.minutes} }

// run is the writer. Each new item wakes it, so it repeats a failed write with the next period at the latest.
func (r *Record) run(c Config) {
	defer close(r.done)
	in := *r.folder()
	r.resume(in)
	for closing := false; !closing; {
		select {
		case <-r.wake:
		case <-r.closing:
			closing = true
		}
		var err error
		for _, s := range r.allSeries() {
			err = cmp.Or(err, r.flush(in, s, s.limit(c.MaxBytes)))
		}
		if failed := r.failing.Swap(err != nil); err != nil && !failed {
			c.Logger.Warn("the record of events and load cannot be written; its latest items are kept in memory",
				zap.Error(err))
		}
	}
	for _, s := range r.allSeries() {
		s.closeFile()
	}
}

// flush writes the queue of a series, and reports what the series has lost (R3).
func (r *Record) flush(in folder, s *series, limit int64) error {
	queue, _ := s.queued()
	for _, f := range queue {
		if r.abandoned.Load() {
			return nil
		}
		if s.closeIfDeleted(in) {
			r.report(event.RecordsLost,
				"%s lost a part of its record (%s): another program deleted the file", r.name, s.name)
		}
		if err := s.write(in, limit, f); err != nil {
			return err
		}
		s.dequeue(f)
	}
	if dropped := s.takeDropped(); dropped > 0 {
		r.report(event.RecordsLost, "%s lost %d items of its record (%s): its disk was full, stalled or failing",
			r.name, dropped, s.name)
	}
	return nil
}

// ReportMetrics reports whether the record works, and the recent crashes.
func (r *Record) ReportMetrics(to metric.Report) {
	to.Gauge("holdfast_record_failing", "Whether this member cannot write its record of events and load: 1 or 0.",
		metric.Bool(r.failing.Load()))
	to.Gauge("holdfast_recent_crashes", "The number of this member's recent crashes, kills and stops after an error.",
		float64(r.countCrashes()))
	to.Gauge("holdfast_recent_crashes_window_seconds", "The period in which these crashes were counted.",
		crashWindow.Seconds())
}
