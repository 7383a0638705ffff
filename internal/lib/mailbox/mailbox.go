// Package mailbox passes values to a goroutine in batches.
package mailbox

import (
	"sync"

	"holdfast/internal/lib/wakeup"
)

// Mailbox passes values from any goroutine to one receiver, which takes all of them at once. So values that arrive
// while the receiver is busy form a batch. A mailbox has no bound of its own: the senders limit what they put.
type Mailbox[T any] struct {
	wake chan struct{} // holds one token while there may be something to take
	mu   struct {
		sync.Mutex
		values []T
	}
}

// New returns an empty mailbox.
func New[T any]() Mailbox[T] { return Mailbox[T]{wake: make(chan struct{}, 1)} }

// Put adds values and wakes the receiver.
func (m *Mailbox[T]) Put(values ...T) {
	m.mu.Lock()
	m.mu.values = append(m.mu.values, values...)
	m.mu.Unlock()
	m.Signal()
}

// Signal wakes the receiver without a value.
func (m *Mailbox[T]) Signal() { wakeup.Signal(m.wake) }

// Take removes all values and returns them. It reuses the slice into for values to come, so into
// must be the result of an earlier Take whose values are no longer needed.
func (m *Mailbox[T]) Take(into []T) []T {
	clear(into)
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.mu.values
	m.mu.values = into[:0]
	return taken
}

// Wake returns a channel that receives after Put or Signal.
func (m *Mailbox[T]) Wake() <-chan struct{} { return m.wake }

// Len returns the number of values that wait.
func (m *Mailbox[T]) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.mu.values)
}
