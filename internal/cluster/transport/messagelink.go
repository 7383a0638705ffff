package transport

import (
	"fmt"
	"slices"
	"sync"
)

// messageLink is a link with a queue of messages.
type messageLink struct {
	link

	maxBytes int

	// For the writer goroutine: the messages of the last fill, and the end of the frame of each message.
	group []queued
	ends  []int

	queued struct {
		sync.Mutex
		queue
		touched bool // the current Send has added messages
	}
}

func newMessageLink(p *peer, class Class, maxBytes int) *messageLink {
	l := &messageLink{maxBytes: maxBytes}
	l.init(p, class, l, maxControlBytes)
	return l
}

// push adds a message to the queue. It drops it if the queue is full, or if the
// peer is unreachable and it is not a forwarded command. The caller holds the
// lock of the queue.
func (l *messageLink) push(m *Message) {
	size := m.Size()
	// While the peer is unreachable, only forwards are queued. They are reported when the next
	// attempt to connect has failed.
	if l.down.Load() && m.Kind != KindForward || !l.queued.admits(size, l.maxBytes, l.p.t.limits.QueueMessages) {
		l.drop(*m)
		return
	}
	l.queued.push(m, size)
}

// drop reports messages that were not sent completely.
func (l *messageLink) drop(ms ...Message) {
	if len(ms) == 0 {
		return
	}
	l.p.metrics.sentFailures.Add(float64(len(ms)))
	l.p.t.notifier.dropped(ms...)
}

// fill appends the next queued messages to b, in frames of at most maxFrameEntries Raft entries.
func (l *messageLink) fill(b []byte) []byte {
	l.queued.Lock()
	l.group = l.queued.take(l.group[:0])
	l.queued.Unlock()
	l.ends = l.ends[:0]
	if len(l.group) == 0 {
		return b
	}
	before := len(b)
	entries := 0
	b, start := appendFrame(b, frameMessages)
	for i := range l.group {
		m := &l.group[i].message
		n := len(m.Raft.GetEntries())
		if entries += n; entries > maxFrameEntries {
			endFrame(b, start)
			l.closeFrame(i, len(b)-before)
			b, start = appendFrame(b, frameMessages)
			entries = n
		}
		b = appendMessage(b, m, l.p.t.self)
	}
	endFrame(b, start)
	l.closeFrame(len(l.group), len(b)-before)
	return b
}

// closeFrame records that the messages before i are in a frame that ends at end.
func (l *messageLink) closeFrame(i, end int) {
	for len(l.ends) < i {
		l.ends = append(l.ends, end)
	}
}

// written releases the messages of the last write, of which n bytes went out.
// After an error it reports those in incomplete frames as dropped: the peer
// certainly cannot read them.
func (l *messageLink) written(n int, err error) {
	l.queued.Lock()
	l.queued.release(l.group)
	l.queued.Unlock()
	if err != nil {
		whole, _ := slices.BinarySearch(l.ends, n+1)
		l.drop(messagesOf(l.group[whole:])...)
	}
	clear(l.group)
	if cap(l.group) > 4096 {
		l.group = nil
	}
}

func messagesOf(list []queued) []Message {
	ms := make([]Message, len(list))
	for i := range list {
		ms[i] = list[i].message
	}
	return ms
}

// answer refuses every frame, because messages have no answers on their own connection.
func (l *messageLink) answer(frameKind byte, body []byte) error {
	return fmt.Errorf("%w: a frame of the kind %#x came back", errFrame, frameKind)
}

// lost reports that the last messages may not have arrived. The queue is kept for the next connection.
func (l *messageLink) lost() {
	if l.p.ctx.Err() == nil {
		l.p.t.notifier.lost(l.p.id)
	}
}

// failed drops the queue, because the peer cannot be reached.
func (l *messageLink) failed() {
	l.queued.Lock()
	waiting := l.queued.drain()
	l.queued.Unlock()
	l.drop(messagesOf(waiting)...)
}
