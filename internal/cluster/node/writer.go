package node

import (
	"errors"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/mailbox"
	"holdfast/internal/lib/throttle"
)

// The log is a series of segment files. A spare is a segment that is created ahead, so that no append waits for it.

// idleInterval is how often the writer checks whether the log is idle. If it is, the writer appends the sync mark,
// which lets a later start distinguish a lost write from one that never happened. While entries are appended, the next
// entry serves the same purpose. A mark costs a sync and up to 4 KiB, so a log with occasional writes gets none.
const idleInterval = time.Second

// writer is the state of the goroutine that owns the log.
type writer struct {
	*env
	shared    *published
	replica   *replica.Replica
	writers   *throttle.Writers
	space     *Space
	snapshots *transfer.Receiver
	adopter   *adopter
	loop      *loopInput

	queue   mailbox.Mailbox[*replica.Append]
	prepare chan struct{}                 // holds a token while a spare segment is wanted
	tasks   mailbox.Mailbox[func() error] // run after the appends queued before them; an error stops the member

	queued, written atomic.Uint64 // appends since the start, for the monitor

	resized time.Duration // when the number of segments last changed; belongs to the writer goroutine

	// preparing is set from the request for a spare segment until its file is in use. It belongs to the writer
	// goroutine. The preparer always writes to the same file name, so it must not begin the next file before then.
	preparing bool
}

// do runs a task on the writer's goroutine, after the appends that are queued now, and returns its error.
func (w *writer) do(task func() error) error {
	done := make(chan error, 1)
	w.tasks.Put(func() error {
		done <- task()
		w.wantSpare()
		return nil
	})
	select {
	case err := <-done:
		return err
	case <-w.stop:
		return nodeerror.ErrStopping
	}
}

// mayShorten reports whether the log may lose the entries that the store h has flushed (node.N3). It may not if another
// store is current or on its way, because that store may be older and need the log.
func (w *writer) mayShorten(h *Handle) bool {
	return !w.snapshots.Refetching() && h == w.shared.current.Load()
}

// truncate has the log truncated up to an index that the store h has flushed, if mayShorten allows it by then.
func (w *writer) truncate(through ident.Index, h *Handle) {
	w.tasks.Put(func() error {
		if !w.mayShorten(h) {
			return nil // a later truncation includes this one
		}
		return w.replica.Log().Truncate(through)
	})
}

// continuePurge is truncate for a purge. It waits, and reports whether all old files of the log are gone.
func (w *writer) continuePurge(through ident.Index, h *Handle) (bool, error) {
	done := false
	err := w.do(func() (err error) {
		if w.mayShorten(h) {
			done, err = w.replica.Log().ContinuePurge(through)
		}
		return err
	})
	return err == nil && done, err // after ErrStopping, the task may still write to done
}

// run is the goroutine that owns the log. It writes all queued appends first,
// and then runs the tasks. When the log is idle it appends a mark, by which a
// later start can tell a lost write from one that never happened.
func (w *writer) run() error {
	log := w.replica.Log()
	ticker := w.clock.NewTicker(idleInterval)
	defer ticker.Stop()
	var appends []*replica.Append
	quietTicks := 0
	size := log.Bytes()
	for {
		tasks := w.tasks.Take(nil) // before the appends, so that no task overtakes one
		appends = w.queue.Take(appends)
		if len(appends) > 0 {
			quietTicks = 0
			if err := w.write(appends); err != nil {
				return err
			}
			log.Evict(w.shared.evictable())
			if now := log.Bytes(); now != size { // a new segment has begun
				size, w.resized = now, w.now()
				w.space.requestCheck()
			}
			w.wantSpare()
		}
		for _, task := range tasks {
			if err := task(); err != nil {
				return err
			}
		}
		if err := w.dropSpares(); err != nil {
			return err
		}
		if len(appends) > 0 {
			continue // more may have arrived in the meantime
		}
		select {
		case <-w.stop:
			return nil
		case <-w.queue.Wake():
		case <-w.tasks.Wake():
		case <-ticker.C():
			if quietTicks++; quietTicks == 1 { // idle only if nothing arrives until the next tick
				continue
			}
			// The sync makes the first mark survive a power cut. A later one only covers a commit index, which Raft finds again.
			err := log.Mark()
			if quietTicks == 2 {
				err = errors.Join(err, log.Sync())
			}
			if err != nil {
				return err
			}
			w.wantSpare()
		}
	}
}

// write appends entries to the log and syncs it, adopts the snapshots among them, and returns the
// finished appends to the loop.
func (w *writer) write(appends []*replica.Append) error {
	w.writers.Begin()
	defer w.writers.End()
	for len(appends) > 0 {
		if s := appends[0].Snapshot; s != nil {
			if err := w.adopter.adopt(s.GetMetadata()); err != nil {
				return err
			}
		}
		count := 1
		for count < len(appends) && appends[count].Snapshot == nil {
			count++
		}
		w.writers.BeginLogWrite(dataBytes(appends[:count]))
		synced, err := w.replica.WriteLog(appends[:count], w.now)
		w.writers.EndLogWrite()
		w.written.Add(uint64(count))
		if err != nil {
			return err
		}
		if synced > 0 {
			w.metrics.logSync.Observe(synced.Seconds())
		}
		finished := make([]replica.Work, 0, count)
		for _, a := range appends[:count] {
			finished = append(finished, a)
		}
		w.loop.finished.Put(finished...)
		appends = appends[count:]
	}
	return nil
}

// dataBytes returns the size of the entries' data.
func dataBytes(appends []*replica.Append) (bytes int64) {
	for _, a := range appends {
		for _, e := range a.Entries {
			bytes += int64(len(e.GetData()))
		}
	}
	return bytes
}

// spareTime is how long after the last new segment the log counts as busy.
const spareTime = 10 * time.Second

// dropSpares removes segment files that were created ahead and that only a busy
// log needs. If disk space is scarce, it removes all of them, and otherwise one
// for each spareTime without a new segment.
func (w *writer) dropSpares() error {
	v := w.space.Verdict()
	for v.DiskFull || v.Spare < 0 || w.now()-w.resized >= spareTime {
		w.resized = w.now()
		if dropped, err := w.replica.Log().DropSpare(); !dropped {
			return err
		}
	}
	return nil
}

// wantSpare has the log's next segment file created in the background, unless
// one is ready. One can be ready although the last attempt failed, because a
// truncation leaves old segments for reuse; the error is then cleared.
func (w *writer) wantSpare() {
	if !w.replica.Log().WantsSpare() {
		w.space.setSpareError(nil)
		return
	}
	if !w.preparing {
		w.preparing = true
		w.prepare <- struct{}{} // does not block: the previous token was answered
	}
}

// runPreparer creates the log's next segment in the background, so that no append waits for it.
func (w *writer) runPreparer() {
	for await(w.stop, w.prepare) {
		made, err := w.replica.Log().MakeSpare()
		// An error is not a failure yet. The current segment still has space, and the check of the free
		// space refuses commands that grow the store before it is full. The writer asks again.
		w.space.setSpareError(err)
		w.tasks.Put(func() error {
			w.preparing = false
			if made == "" {
				return nil
			}
			return w.replica.Log().AddSpare(made)
		})
	}
}
