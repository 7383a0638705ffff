package daemon

import (
	"errors"
	"net"
	"time"

	"holdfast/internal/cluster/discovery"
	"holdfast/internal/daemon/wiring"
)

// SmallFiles returns o with small segments and memtables, so that a short test often rotates and
// trims the log and flushes the store.
func SmallFiles(o Options) Options {
	o.Sizes = wiring.Sizes{SegmentBytes: 32 << 10, MemTableBytes: 256 << 10, FlushLogBytes: 48 << 10}
	return o
}

// KeepingLog returns o with a small log that keeps this many bytes for lagging members.
func KeepingLog(o Options, bytes int64) Options {
	o.Sizes = wiring.Sizes{SegmentBytes: 128 << 10, MemTableBytes: 1 << 20, FlushLogBytes: 256 << 10, KeepLogBytes: bytes}
	return o
}

// Listening returns o with a function that opens addresses.
func Listening(o Options, listen func(network, address string) (net.Listener, error)) Options {
	o.Env.Listen = listen
	return o
}

// ShortLived returns o with a short validity of generated certificates.
func ShortLived(o Options, life time.Duration) Options {
	o.Env.CertificateLife = life
	return o
}

// Supporting returns o for a member that claims to support versions of the machine up to latest.
func Supporting(o Options, latest uint32) Options {
	o.Env.MachineMax = latest
	return o
}

// Resolving returns o with a resolver for names.
func Resolving(o Options, r discovery.Resolver) Options {
	o.Env.Resolver = r
	return o
}

// Kill ends a member as abruptly as the end of its process: it does not transfer its leadership,
// and flushes nothing.
func Kill(m *Member) {
	m.mu.Lock()
	m.mu.closed = true
	m.mu.Unlock()
	m.stopTransport()
	m.node.Fail(errors.New("killed by a test"))
	m.shutdown(false)
}

// Leader returns the id of the leader that m knows, and whether m is the leader.
func Leader(m *Member) (id uint64, leading bool) {
	s := m.node.Status()
	return uint64(s.Leader), s.Leading
}

// ID returns the id of a member.
func ID(m *Member) uint64 { return uint64(m.node.MemberID()) }
