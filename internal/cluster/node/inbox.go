package node

import (
	"slices"
	"sync"

	"holdfast/internal/cluster/transport"
)

// Bounds for messages that have arrived from other members and that the loop has not taken yet. Raft's flow control
// keeps a leader far below them. Messages beyond a bound are dropped, as if the network had lost them.
const (
	maxInboxBytes    = 64 << 20
	maxInboxMessages = 1 << 16
)

// takeBytes is about how many bytes of data messages the loop takes at once. In between it handles
// ticks and urgent messages.
const takeBytes = 4 << 20

// inbox passes messages from the transport to the loop. Urgent messages never wait for data.
type inbox struct {
	mu struct {
		sync.Mutex
		urgent []transport.Message
		data   []transport.Message
		bytes  int // the sum of the sizes of data
	}
}

// put adds messages and returns those that exceed the bounds.
func (b *inbox) put(ms []transport.Message) (dropped []transport.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range ms {
		if m.Class() == transport.ClassUrgent {
			if len(b.mu.urgent) >= maxInboxMessages {
				dropped = append(dropped, m)
				continue
			}
			b.mu.urgent = append(b.mu.urgent, m)
			continue
		}
		n := m.Size()
		// One message alone may be larger than the bound.
		if len(b.mu.data) >= maxInboxMessages || b.mu.bytes > 0 && b.mu.bytes+n > maxInboxBytes {
			dropped = append(dropped, m)
			continue
		}
		b.mu.data = append(b.mu.data, m)
		b.mu.bytes += n
	}
	return dropped
}

// take returns all urgent messages and a portion of the data messages. more reports whether data is
// left. The arguments are the results of an earlier take, whose memory is used again.
func (b *inbox) take(urgent, data []transport.Message) (_, _ []transport.Message, more bool) {
	clear(urgent)
	clear(data)
	b.mu.Lock()
	defer b.mu.Unlock()
	urgent, b.mu.urgent = b.mu.urgent, urgent[:0]
	bytes, i := 0, 0
	for ; i < len(b.mu.data) && (i == 0 || bytes+b.mu.data[i].Size() <= takeBytes); i++ {
		bytes += b.mu.data[i].Size()
	}
	data = append(data[:0], b.mu.data[:i]...)
	b.mu.data = slices.Delete(b.mu.data, 0, i)
	b.mu.bytes -= bytes
	return urgent, data, len(b.mu.data) > 0
}
