package transport

import (
	"cmp"
	"time"
)

// Limits bound the resources that peers and unidentified connections can use. A zero value means the default.
type Limits struct {
	// MaxMessageBytes limits the size of a message; 576 MiB, which is more than the largest request
	// with any setting. Larger messages are dropped. A connection on which one arrives is closed,
	// so all members should have the same limit.
	MaxMessageBytes int
	// MaxCallBytes limits the request of a Call and its answer; 64 MiB. A larger one is refused with ErrTooLarge.
	MaxCallBytes int
	// UrgentQueueBytes and DataQueueBytes limit the queues of each peer; 8 MiB and 128 MiB. An
	// empty queue takes a message of any size.
	UrgentQueueBytes, DataQueueBytes int
	// QueueMessages limits the number of messages in each of these queues; 16384.
	QueueMessages int
	// Calls limits the concurrent calls to a peer, and from it; 256.
	Calls int

	// MaxUnidentifiedConns limits the connections that have not identified themselves; 128. MaxUnlistedPeers limits the
	// connected members that SetPeers has not named, such as those that were added while this member was away; 8.
	MaxUnidentifiedConns, MaxUnlistedPeers int
	// HTTPConnections limits the concurrent HTTP connections; 64.
	HTTPConnections int
	// HelloTimeout limits the time until a connection has identified itself, with its TLS handshake; 5 s.
	HelloTimeout time.Duration

	// DialTimeout limits one attempt to connect; 3 s.
	DialTimeout time.Duration
	// MinBackoff and MaxBackoff are the shortest and the longest pause after all URLs of a peer have failed; 50 ms and
	// 1 s. RefusedBackoff is the pause after the peer has refused this member; 3 s. All vary randomly by half.
	MinBackoff, MaxBackoff, RefusedBackoff time.Duration
	// ReverseDialAfter is how long this member tries the URLs of a peer that is connected to it. Then
	// the peer is asked to open this member's connections too; 1 s. DirectRetryInterval is the pause
	// between checks whether its URLs answer again; 5 s.
	ReverseDialAfter, DirectRetryInterval time.Duration
	// ProbeInterval is the time between probes of a connection, which also measure the round trip; 1 s.
	// The connection for calls gets a quarter as many.
	ProbeInterval time.Duration
	// DeadAfter is the time without an answer to probes after which a peer counts as dead; 5 s.
	DeadAfter time.Duration
	// WriteTimeout limits the time for writing a MiB; the same as DeadAfter.
	WriteTimeout time.Duration
	// DrainTimeout is how long queued messages may still be sent to a peer that SetPeers has dropped; 2 s.
	DrainTimeout time.Duration

	// SnapshotAttempts limits the consecutive attempts to send a snapshot that make no progress; 8.
	SnapshotAttempts int
	// SnapshotResumeTimeout is how long a receiver keeps an unfinished snapshot until its sender reconnects; 1 min.
	SnapshotResumeTimeout time.Duration
}

const (
	kib = 1 << 10
	mib = 1 << 20
)

func (l Limits) withDefaults() Limits {
	l.MaxMessageBytes = cmp.Or(l.MaxMessageBytes, 576*mib)
	l.MaxCallBytes = cmp.Or(l.MaxCallBytes, 64*mib)
	l.UrgentQueueBytes = cmp.Or(l.UrgentQueueBytes, 8*mib)
	l.DataQueueBytes = cmp.Or(l.DataQueueBytes, 128*mib)
	l.QueueMessages = cmp.Or(l.QueueMessages, 16384)
	l.Calls = cmp.Or(l.Calls, 256)
	l.MaxUnidentifiedConns = cmp.Or(l.MaxUnidentifiedConns, 128)
	l.MaxUnlistedPeers = cmp.Or(l.MaxUnlistedPeers, 8)
	l.HTTPConnections = cmp.Or(l.HTTPConnections, 64)
	l.SnapshotAttempts = cmp.Or(l.SnapshotAttempts, 8)
	l.HelloTimeout = cmp.Or(l.HelloTimeout, 5*time.Second)
	l.DialTimeout = cmp.Or(l.DialTimeout, 3*time.Second)
	l.MinBackoff = cmp.Or(l.MinBackoff, 50*time.Millisecond)
	l.MaxBackoff = cmp.Or(l.MaxBackoff, time.Second)
	l.RefusedBackoff = cmp.Or(l.RefusedBackoff, 3*time.Second)
	l.ReverseDialAfter = cmp.Or(l.ReverseDialAfter, time.Second)
	l.DirectRetryInterval = cmp.Or(l.DirectRetryInterval, 5*time.Second)
	l.ProbeInterval = cmp.Or(l.ProbeInterval, time.Second)
	l.DeadAfter = cmp.Or(l.DeadAfter, 5*time.Second)
	l.WriteTimeout = cmp.Or(l.WriteTimeout, l.DeadAfter)
	l.DrainTimeout = cmp.Or(l.DrainTimeout, 2*time.Second)
	l.SnapshotResumeTimeout = cmp.Or(l.SnapshotResumeTimeout, time.Minute)
	return l
}
