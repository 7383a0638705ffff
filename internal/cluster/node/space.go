package node

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// Space guards the free disk space and the quota. Commands that grow the store are refused before
// the disk is full. The reserve (Config.MinFreeBytes) is for the log, a flush and a compaction, and
// deletes, compactions and reads may use it.
//
// A member without space refuses such commands at once and raises NOSPACE. When the entry of the
// alarm is applied, the alarm is listed and every member refuses. If only its disk is full and a majority has ample
// room, it stops taking entries instead; see withhold.go. Small writes go on for a while; see allowance.go.
type Space struct {
	node  *Node
	Quota int64 // of live keys and values; a command that would reach it is refused; 0 means no quota

	low atomic.Bool // the disk is short of space
	// exceeded is set when the quota has refused a command, until the cluster has recorded the alarm.
	exceeded   atomic.Bool
	free       atomic.Uint64         // free bytes at the last check
	spareBytes atomic.Int64          // free bytes above twice the limit at the last check; very large without a limit
	entryBytes atomic.Int64          // bytes of entries that the member may still take; see spent
	storeBytes atomic.Uint64         // size of the store; while room is ample, it is measured only after a flush
	wanted     chan struct{}         // holds a token when the flusher must check at once
	logged     bool                  // the value of low that was last logged; belongs to the flusher
	spareError atomic.Pointer[error] // why the next log segment could not be created; nil if it exists
	noInodes   atomic.Bool

	small                       smallWrites
	diskForecast, quotaForecast spaceForecast
}

// reservedInodes is to the number of files what Config.MinFreeBytes is to their size.
const reservedInodes = 64

var errNoInodes = fmt.Errorf("the disk of the data directory has fewer than %d free inodes", reservedInodes)

// requestCheck makes the flusher check the disk at once. At full speed, much is written between two regular checks.
func (s *Space) requestCheck() { wakeup.Signal(s.wanted) }

// setSpareError records whether the next log segment could be created. After an error, commands that grow the store
// are refused at once: at full speed the current segment is full long before the flusher's next check. After nil,
// that check decides whether there is space.
func (s *Space) setSpareError(err error) {
	if err == nil {
		s.spareError.Store(nil)
		return
	}
	s.spareError.Store(new(err))
	s.entryBytes.Store(0)
	s.low.Store(true)
	s.node.AlarmCheck.Trigger()
}

// check checks the free disk space. If the file system cannot tell it, there is enough as long as
// the next log segment can be created.
func (s *Space) check() {
	n, cause := s.node, s.spareError.Load()
	short := cause != nil
	s.spareBytes.Store(math.MaxInt64)
	var free uint64
	if n.MinFreeBytes > 0 {
		s.noInodes.Store(directory.LacksInodes(n.FS, n.Settings.DataDir, reservedInodes))
		if s.noInodes.Load() {
			short, cause = true, &errNoInodes
		}
		if usage, err := directory.Usage(n.FS, n.Settings.DataDir); err == nil {
			free = usage.AvailBytes
			s.free.Store(free)
			s.diskForecast.observe(n, "disk", int64(free)-int64(n.MinFreeBytes))
			// Once short, the disk needs an eighth more than the limit, so that the state does not flap.
			want := n.MinFreeBytes
			if s.low.Load() {
				want += want / 8
			}
			short = short || free < want
			s.spareBytes.Store(int64(free) - 2*int64(n.MinFreeBytes))
		}
	}
	if most := catchUpSlack + int64(free/8); !short || most < s.entryBytes.Load() {
		s.entryBytes.Store(most)
	}
	if s.Quota > 0 {
		s.quotaForecast.observe(n, "quota", s.Quota-n.applied.Load().LiveBytes)
	}
	s.measureDisk(short, free) // before low is set, so that no write finds a full disk without a bound
	if s.low.Swap(short) != short || s.logged != short {
		s.announce()
	}
	s.noteAlarms()
	s.keepCause()
	if s.logged != short {
		s.logged = short
		wakeup.Signal(n.current.Load().wakeMeter) // the store now tolerates another amount of garbage
		n.flusher.logSpaceChange(short, free, n.MinFreeBytes, cause)
	}
}

// CheckSpace returns ErrNoSpace if there is no space for a command that may add this many bytes to the store. Propose
// asks for the writes of clients, and may still let a small one go on. Other proposers ask by themselves.
//
// The quota counts live keys and values, so deletes lower it at once. It is checked before the
// proposal, so commands that are under way at that moment can exceed it by their size.
func (n *Node) CheckSpace(bytes int64) error {
	s := &n.Space
	if s.alarmed() {
		return ErrNoSpace
	}
	if s.full() || s.turnsAway() {
		s.announce()
		return ErrNoSpace
	}
	if s.exceeds(bytes) {
		// As in etcd, one request that does not fit raises the alarm, although smaller ones would fit.
		if !s.exceeded.Swap(true) {
			n.Logger.Warn("a request does not fit into the quota (--quota-backend-bytes); "+
				"writes that grow the store are refused from now on", zap.Int64("quota-bytes", s.Quota),
				zap.Int64("live-bytes", n.applied.Load().LiveBytes), zap.Int64("request-bytes", bytes))
		}
		s.announce()
		return ErrNoSpace
	}
	return nil
}

// turnsAway reports whether the disk is full and the member wants its clients to use other members.
func (s *Space) turnsAway() bool {
	state, _ := s.node.Health()
	return s.low.Load() && state.TurnsAway
}

// NearQuota reports whether the live data is within an eighth of the quota. An alarm does not clear itself meanwhile.
func (s *Space) NearQuota() bool { return s.Quota > 0 && s.node.applied.Load().LiveBytes > s.Quota/8*7 }

// NoSpaceReason tells why this member has no space and which setting decides that. It is empty if there
// is space and this member's own alarm is not raised. The text is separate from ErrNoSpace, which
// has etcd's words because clients compare them.
func (n *Node) NoSpaceReason() string {
	switch free := n.Space.free.Load(); {
	case n.Space.low.Load() && directory.LacksInodes(n.FS, n.Settings.DataDir, reservedInodes):
		return "no room: " + errNoInodes.Error()
	case n.Space.low.Load() && free < n.MinFreeBytes+n.MinFreeBytes/8:
		return fmt.Sprintf("no room: %d bytes are free on the disk of the data directory, and --min-free-bytes keeps %d free", free, n.MinFreeBytes)
	case n.Space.low.Load():
		return "no room: the next segment of the log cannot be made on the disk of the data directory, or of --wal-dir"
	case n.Space.full(), n.Space.Quota > 0 && n.Space.ownAlarm():
		return fmt.Sprintf("no room: the live data has %d bytes, and --quota-backend-bytes allows %d, including this request",
			n.applied.Load().LiveBytes, n.Space.Quota)
	}
	return ""
}

// full reports whether this member has no space even for the smallest command that grows the store. A full disk does
// not count while a majority has room, unless the log cannot grow.
func (s *Space) full() bool {
	disk, quota := s.Lacks()
	return quota || disk && (!s.Excused() || s.spareError.Load() != nil)
}

// Lacks reports why this member refuses even the smallest command that grows the store: the disk
// is short of space, or the live data has reached the quota. Once the quota has refused a command,
// it counts as reached until ResetQuotaExceeded.
func (s *Space) Lacks() (disk, quota bool) {
	return s.low.Load(), s.exceeded.Load() || s.exceeds(0)
}

// ResetQuotaExceeded is called when this member's NOSPACE alarm is recorded. From then on the alarm
// makes the member refuse.
func (s *Space) ResetQuotaExceeded() {
	s.small.ranOut.Store(true)
	s.exceeded.Store(false)
}

// exceeds reports whether the live data and this many more bytes reach the quota. An observer raises no alarm, so
// it leaves that to the voters.
func (s *Space) exceeds(bytes int64) bool {
	return s.Quota > 0 && s.node.applied.Load().LiveBytes+bytes >= s.Quota && !s.node.status.Load().Observer
}

// rejects reports whether a leader refuses a forwarded command because there is no space. The
// member that sent it did not know that yet.
func (s *Space) rejects(c *command.Command) bool {
	return s.refusesGrowth() && c.Grows() && !s.allowsForwarded(c)
}

// refusesGrowth reports whether commands that grow the store may enter the log only within the allowance.
func (s *Space) refusesGrowth() bool { return s.alarmed() || s.full() && !s.node.Trust.atLeast(Wrong) }

// alarmed reports whether a NOSPACE alarm is raised for any member.
func (s *Space) alarmed() bool {
	return slices.ContainsFunc(s.node.Replica.Machine().Alarms(), func(a machine.Alarm) bool { return a.Type == command.AlarmNoSpace })
}
