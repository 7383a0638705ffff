// Package writeback sends background writes to the disk in small pieces, one at a time.
//
// A write only fills the page cache. The kernel passes a whole file to the disk at once, when the file is synced or
// has waited for half a minute. A sync of the log then waits behind all of it, for a second on a slow disk.
//
// Invariants:
//
//	Q1  A Queue has at most one piece in flight on each file system. File systems do not wait for each other.
//	Q2  A piece has as many bytes as the disk writes in a short time, within fixed limits.
//	Q3  The kernel reports a failed write-back only once. So every later write, sync and Close of the file returns it.
//	Q4  A write-back makes nothing durable, and replaces no sync.
//	Q5  Pieces and writes of the log take turns, so a write of the log waits for one piece at most.
//	Q6  Despite Q2, a piece is as large as the log's write beside it, and larger while the store is behind.
//
// It works on the local file systems of Linux. Elsewhere, files behave as they do without it.
//
// Use: a member has one Queue, and creates its files through Queue.FS. Temporary files use Queue.WatchScratch.
package writeback

import (
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/throttle"
)

const (
	// minPiece takes an SD card 13 ms. Smaller pieces would use up the requests that a cloud volume allows.
	minPiece = 128 << 10
	maxPiece = 8 << 20

	// For how long a piece should occupy the disk.
	busyTime   = 2 * time.Millisecond  // while clients wait for writes
	quietTime  = 20 * time.Millisecond // while none does
	urgentTime = 40 * time.Millisecond // in addition, at the highest urgency

	// urgentFactor is how many more bytes than the log's a piece has at the highest urgency, for each of those.
	urgentFactor = 3

	// maxLogWait is how long a piece waits for the log, whose disk may be stalled.
	maxLogWait = 100 * time.Millisecond

	// urgencyLife is how long a call of Hurry counts. Work that has ended does not call it again.
	urgencyLife = time.Second

	// measurementLife is how long the speed of a disk counts. A volume slows down when its credit is spent. Files that
	// are smaller than a piece would never show that, because only their sync sends them.
	measurementLife = time.Second
)

// Queue owns the background writes of a member or a command. Any goroutine may use it.
type Queue struct {
	writers *throttle.Writers
	system  system
	urgency atomic.Pointer[urgency]

	mu    sync.Mutex
	disks map[uint64]*disk // by device number
}

// system has the system calls. Tests simulate them.
type system interface {
	// device returns the device of a file, if writeBack works there.
	device(fd uintptr) (number uint64, ok bool)
	// writeBack passes a part of a file to the disk, and waits until the disk has taken it.
	writeBack(fd uintptr, offset, length int64) error
}

type urgency struct {
	share float64
	since time.Time
}

// disk is the state of one file system.
type disk struct {
	turn chan struct{} // holds a token while a piece is in flight
	last atomic.Pointer[measurement]
}

// A measurement is what the last piece has shown.
type measurement struct {
	piece int64 // the size for the next one; a multiple of minPiece
	at    time.Time
}

// piece returns the size of the next piece.
func (d *disk) piece() int64 {
	if m := d.last.Load(); m != nil && time.Since(m.at) < measurementLife {
		return m.piece
	}
	return minPiece
}

// New returns a queue that gives way to writers, which may be nil.
func New(writers *throttle.Writers) *Queue {
	return &Queue{writers: writers, system: kernel{}, disks: map[uint64]*disk{}}
}

// Hurry says how far the background work is behind, from 0 to 1. Its pieces grow with that, and so does its share of
// the disk. Otherwise a busy log could starve the flushes that it needs.
func (q *Queue) Hurry(share float64) { q.urgency.Store(&urgency{share, time.Now()}) }

// pieceTime returns for how long the next piece should occupy the disk.
func (q *Queue) pieceTime() time.Duration {
	usual := quietTime
	if q.writers.Waiting() {
		usual = busyTime
	}
	return usual + time.Duration(q.behind()*float64(urgentTime))
}

// behind returns what Hurry has said, while that counts.
func (q *Queue) behind() float64 {
	if u := q.urgency.Load(); u != nil && time.Since(u.since) < urgencyLife {
		return u.share
	}
	return 0
}

// leastPiece returns the size with which pieces keep up with the log (Q6). The store writes each byte of the log at
// least once more. With smaller pieces its memtables would pile up on a saturated disk, and then stop all writes.
// Times cannot ensure that, because a piece that queues behind a long write of the log makes the disk look slow.
func (q *Queue) leastPiece() int64 {
	least := min(int64(float64(q.writers.LogWriteBytes())*(1+urgentFactor*q.behind())), maxPiece)
	return least - least%minPiece
}

// diskOf returns the disk of a file, or nil if the file cannot be written back in pieces.
func (q *Queue) diskOf(fd uintptr) *disk {
	number, ok := q.system.device(fd)
	if !ok {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.disks[number] == nil {
		q.disks[number] = &disk{turn: make(chan struct{}, 1)}
	}
	return q.disks[number]
}

// send writes a piece back, and sizes the next one from the time that this has taken (Q2). The caller has the turn.
func (q *Queue) send(d *disk, fd uintptr, offset, length int64) error {
	// A sync is up to five requests in a row. Without this wait, each of them would find a new piece ahead of it (Q5).
	asked := time.Now()
	q.writers.AwaitLogWrite(maxLogWait)
	began := time.Now()
	err := q.system.writeBack(fd, offset, length)
	allowed := q.pieceTime() + began.Sub(asked) // the time that the log has had, so that waiting starves nobody
	fitting := length * int64(allowed) / int64(max(time.Since(began), 1))
	// One quick piece proves little: a volume may have had credit, or the kernel has written the pages already.
	next := min(fitting, 2*length, maxPiece)
	d.last.Store(&measurement{max(next-next%minPiece, minPiece), time.Now()})
	return err
}
