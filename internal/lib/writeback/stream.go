package writeback

import (
	"fmt"
	"sync"
	"sync/atomic"
)

// A stream writes back one file that grows at its end. One goroutine at a time may use it.
type stream struct {
	queue *Queue
	name  string
	fd    uintptr // must stay open until wait has returned

	probed bool  // small files never look for their disk
	disk   *disk // nil if the file is not written back in pieces
	size   int64 // of the file
	sent   int64 // the bytes before this offset are on the disk or in flight

	inFlight sync.WaitGroup
	failure  atomic.Pointer[error] // the first one (Q3)
}

// grow notes that the file has at least size bytes, and sends all whole pieces. It returns while the last one is in
// flight, so that the caller can compute the next one meanwhile.
func (s *stream) grow(size int64) error {
	s.size = max(s.size, size)
	if !s.probed && s.size-s.sent >= minPiece {
		s.disk, s.probed = s.queue.diskOf(s.fd), true
	}
	for s.disk != nil && s.err() == nil {
		least := s.queue.leastPiece()
		if s.size-s.sent < max(s.disk.piece(), least) {
			break
		}
		s.disk.turn <- struct{}{}
		// The size of pieces may have changed during the wait.
		offset, length := s.sent, min(max(s.disk.piece(), least), (s.size-s.sent)/minPiece*minPiece)
		s.sent += length
		s.inFlight.Go(func() {
			if err := s.queue.send(s.disk, s.fd, offset, length); err != nil {
				s.failure.CompareAndSwap(nil, new(fmt.Errorf("write %s to the disk: %w", s.name, err)))
			}
			<-s.disk.turn
		})
	}
	return s.err()
}

// wait waits for the piece in flight. Every sync must call it, because that piece may take the sync's error (Q3).
func (s *stream) wait() error {
	s.inFlight.Wait()
	return s.err()
}

func (s *stream) err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}
