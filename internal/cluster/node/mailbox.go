package node

import (
	"sync"

	"holdfast/internal/lib/wakeup"
)

// mailbox passes values from any goroutine to one receiver, which takes all of them at once. So values that arrive
// while the receiver is busy form a batch. A mailbox has no bound of its own: the senders limit what they put.
type mailbox[T any] struct {
	wake chan struct{} // holds one token while there may be something to take
	mu   struct {
		sync.Mutex
		values []T
	}
}

func newMailbox[T any]() mailbox[T] { return mailbox[T]{wake: make(chan struct{}, 1)} }

// put adds values and wakes the receiver.
func (m *mailbox[T]) put(values ...T) {
	m.mu.Lock()
	m.mu.values = append(m.mu.values, values...)
	m.mu.Unlock()
	m.signal()
}

// signal wakes the receiver without a value.
func (m *mailbox[T]) signal() { wakeup.Signal(m.wake) }

// take removes all values and returns them. It reuses the slice into for values to come, so into
// must be the result of an earlier take whose values are no longer needed.
func (m *mailbox[T]) take(into []T) []T {
	clear(into)
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.mu.values
	m.mu.values = into[:0]
	return taken
}
