package etcdfile

import (
	"time"

	bolt "go.etcd.io/bbolt"
)

// pin is a read transaction on a Live, an etcd backend file that is kept current. It stops bbolt from reusing the pages
// of one state, so that another process can copy the file while it changes.
type pin struct {
	tx    *bolt.Tx
	since time.Time
}

// The times after which a state is given up. A copy that takes longer may be damaged.
const (
	maxPinAge      = time.Hour        // although somebody has the file open
	maxBlindPinAge = 10 * time.Minute // where the system does not tell whether somebody has
)

// pin opens a read transaction, which keeps bbolt from reusing the pages of the current state while another process copies the
// file. It ends the earlier ones if nobody else has the file open, and otherwise only those that are too old. l.mu is held.
func (l *Live) pin() error {
	tx, err := l.db.Begin(false)
	if err != nil {
		return err
	}
	l.pins = append(l.pins, pin{tx, time.Now()})
	expired := len(l.pins) - 1
	if inUse, known := readers(l.file); inUse || !known {
		maxAge := maxPinAge
		if !known {
			maxAge = maxBlindPinAge
		}
		for expired = 0; time.Since(l.pins[expired].since) > maxAge; {
			expired++
		}
	}
	l.release(expired)
	return nil
}

func (l *Live) release(n int) {
	for _, p := range l.pins[:n] {
		_ = p.tx.Rollback() // of a transaction that only reads; it never fails
	}
	l.pins = append(l.pins[:0], l.pins[n:]...)
}
