package node

import (
	"errors"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// The log is a series of segment files. A spare is a segment that is created ahead, so that no append waits for it.

// idleInterval is how often the writer checks whether the log is idle. If it is, the writer appends the sync mark,
// which lets a later start distinguish a lost write from one that never happened. While entries are appended, the next
// entry serves the same purpose. A mark costs a sync and up to 4 KiB, so a log with occasional writes gets none.
const idleInterval = time.Second

// writer is the state of the goroutine that owns the log.
type writer struct {
	node     *Node
	queue    mailbox[*replica.Append]
	truncate mailbox[truncation]
	prepare  chan struct{}              // holds a token while a spare segment is wanted
	spares   mailbox[string]            // the preparer's answers: the name of the new file, or "" after an error
	fetched  mailbox[*incomingSnapshot] // snapshots that this member asked for, to be adopted
	tasks    mailbox[func()]            // see do

	queued, written atomic.Uint64 // appends since the start, for the monitor

	resized time.Duration // when the number of segments last changed; belongs to the writer goroutine

	// preparing is set from the request for a spare segment until its file is in use. It belongs to the writer
	// goroutine. The preparer always writes to the same file name, so it must not begin the next file before then.
	preparing bool
}

// truncation asks the writer to truncate the log: everything up to through is applied and flushed in store. The writer
// ignores it if another store is current by then, because that store may be older and need the log.
type truncation struct {
	through ident.Index
	store   *Handle
}

func (w *writer) init() {
	w.queue = newMailbox[*replica.Append]()
	w.truncate = newMailbox[truncation]()
	w.prepare = make(chan struct{}, 1)
	w.spares = newMailbox[string]()
	w.fetched = newMailbox[*incomingSnapshot]()
	w.tasks = newMailbox[func()]()
}

// do runs a task on the writer's goroutine, after the appends that are queued now, and returns its error.
func (w *writer) do(task func() error) error {
	done := make(chan error, 1)
	w.tasks.put(func() { done <- task() })
	select {
	case err := <-done:
		return err
	case <-w.node.stop:
		return errStopping
	}
}

// run is the goroutine that owns the log. It writes all queued appends first, and then handles spare
// segments, truncations and fetched stores.
func (w *writer) run() {
	log := w.node.Replica.Log()
	ticker := w.node.Clock.NewTicker(idleInterval)
	defer ticker.Stop()
	var appends []*replica.Append
	var truncations []truncation
	var spares []string
	busy := true
	size := log.Bytes()
	for {
		tasks := w.tasks.take(nil) // before the appends; see do
		appends = w.queue.take(appends)
		if len(appends) > 0 {
			busy = true
			w.node.Writers.Begin()
			err := w.write(appends)
			w.node.Writers.End()
			if err != nil {
				w.node.failUnlessStopping(err)
				return
			}
			log.Evict(w.node.flusher.evictable())
			if now := log.Bytes(); now != size { // a new segment has begun
				size, w.resized = now, w.node.now()
				w.node.space.requestCheck()
			}
			w.wantSpare()
		}
		spares = w.spares.take(spares)
		for _, made := range spares {
			w.preparing = false
			if made == "" {
				continue
			}
			if err := log.AddSpare(made); err != nil {
				w.node.Fail(err)
				return
			}
		}
		truncations = w.truncate.take(truncations)
		for _, c := range truncations {
			if w.node.snapshots.refetching() || c.store != w.node.current.Load() {
				continue // a later truncation includes this one
			}
			if err := log.Truncate(c.through); err != nil {
				w.node.Fail(err)
				return
			}
		}
		if err := w.dropSpares(); err != nil {
			w.node.Fail(err)
			return
		}
		for _, task := range tasks {
			task()
			w.wantSpare()
		}
		for _, in := range w.fetched.take(nil) {
			if err := w.adoptFetched(in); err != nil {
				w.node.failUnlessStopping(err)
				return
			}
		}
		if len(appends) > 0 {
			continue // more may have arrived in the meantime
		}
		select {
		case <-w.node.stop:
			return
		case <-w.node.failed:
			return
		case <-w.queue.wake:
		case <-w.truncate.wake:
		case <-w.spares.wake:
		case <-w.fetched.wake:
		case <-w.tasks.wake:
		case <-ticker.C():
			if busy {
				busy = false // idle only if nothing arrives until the next tick
				continue
			}
			// The sync makes the mark survive a power cut.
			if err := errors.Join(log.Mark(), log.Sync()); err != nil {
				w.node.Fail(err)
				return
			}
			w.wantSpare()
		}
	}
}

// write appends entries to the log and syncs it, adopts the snapshots among them, and returns the
// finished appends to the loop.
func (w *writer) write(appends []*replica.Append) error {
	n := w.node
	for len(appends) > 0 {
		if s := appends[0].Snapshot; s != nil {
			if err := w.adopt(s.GetMetadata()); err != nil {
				return err
			}
		}
		count := 1
		for count < len(appends) && appends[count].Snapshot == nil {
			count++
		}
		synced, err := n.Replica.WriteLog(appends[:count], n.now)
		w.written.Add(uint64(count))
		if err != nil {
			return err
		}
		if synced > 0 {
			n.Metrics.LogSync.Observe(synced.Seconds())
		}
		finished := make([]replica.Work, 0, count)
		for _, a := range appends[:count] {
			finished = append(finished, a)
		}
		n.loop.put(finished...)
		appends = appends[count:]
	}
	return nil
}

// spareTime is how long after the last new segment the log counts as busy.
const spareTime = 10 * time.Second

// dropSpares removes the spare segments that only a busy log needs. If disk space is scarce, it removes
// all of them, and otherwise one for each spareTime without a new segment.
func (w *writer) dropSpares() error {
	space := &w.node.space
	for space.low.Load() || space.spareBytes.Load() < 0 || w.node.now()-w.resized >= spareTime {
		w.resized = w.node.now()
		if dropped, err := w.node.Replica.Log().DropSpare(); !dropped {
			return err
		}
	}
	return nil
}

// wantSpare asks the preparer for the next segment unless one is ready. One can be ready although
// the preparer's last attempt failed, because a truncation leaves old segments for reuse.
func (w *writer) wantSpare() {
	if !w.node.Replica.Log().WantsSpare() {
		w.node.space.spareReady()
		return
	}
	if !w.preparing {
		w.preparing = true
		w.prepare <- struct{}{} // does not block: the previous token was answered
	}
}

// runPreparer creates the log's next segment in the background, so that no append waits for it.
func (w *writer) runPreparer() {
	for await(w.node, w.prepare) {
		made, err := w.node.Replica.Log().MakeSpare()
		if err != nil {
			// This is not a failure yet. The current segment still has space, and the check of the free
			// space refuses commands that grow the store before it is full. The writer asks again.
			w.node.space.spareFailed(err)
			w.node.TriggerAlarmCheck()
		} else {
			w.node.space.spareReady()
		}
		w.spares.put(made) // "" after an error
	}
}
