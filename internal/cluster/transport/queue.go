package transport

import "slices"

// queued is a message in a queue.
type queued struct {
	message Message
	size    int
	last    bool // the last message of its Send
}

// queue holds the messages for a peer in one class, oldest first.
type queue struct {
	waiting []queued
	// bytes and messages count the waiting messages and those that are being written.
	bytes, messages int
}

// admits reports whether one more message fits. An empty queue takes any message.
func (q *queue) admits(size, maxBytes, maxMessages int) bool {
	return q.messages == 0 || q.messages < maxMessages && q.bytes+size <= maxBytes
}

func (q *queue) push(m *Message, size int) {
	q.waiting = append(q.waiting, queued{*m, size, false})
	q.bytes += size
	q.messages++
}

// closeSend marks the end of a Send.
func (q *queue) closeSend() {
	if len(q.waiting) > 0 {
		q.waiting[len(q.waiting)-1].last = true
	}
}

// Limits for the size of one write. Below groupBytes, it also includes the messages of the next
// Send. The messages of a Send are split only above writeBytes (P3).
const (
	groupBytes = 256 * kib
	writeBytes = mib
)

// take moves the messages of the next write to group, which is empty, and returns it. Above groupBytes it
// stops at the end of a Send, and above writeBytes at once. The messages count towards the queue's limits
// until release.
func (q *queue) take(group []queued) []queued {
	bytes := 0
	for _, next := range q.waiting {
		group = append(group, next)
		bytes += next.size
		if bytes >= writeBytes || bytes >= groupBytes && next.last || len(group) == maxFrameMessages {
			break
		}
	}
	q.waiting = slices.Delete(q.waiting, 0, len(group))
	if len(q.waiting) == 0 && cap(q.waiting) > 4096 {
		q.waiting = nil
	}
	return group
}

// release stops counting messages that take has returned.
func (q *queue) release(group []queued) {
	for i := range group {
		q.bytes -= group[i].size
	}
	q.messages -= len(group)
}

// drain removes and returns all waiting messages.
func (q *queue) drain() []queued {
	waiting := q.waiting
	q.release(waiting)
	q.waiting = nil
	return waiting
}
