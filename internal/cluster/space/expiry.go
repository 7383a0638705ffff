package space

import "time"

// Expiry decides which expired leases the leader ends while a disk lacks the room to delete all keys. The others are
// postponed. The zero value is ready.
type Expiry struct {
	began     time.Duration // the current period of settleTime
	unsettled [2]int64      // what leases have taken in this period and the one before
	overdrawn int64         // what they have taken without room
}

// After settleTime, the measurements of all members are expected to reflect an expiry.
const settleTime = 3 * time.Second

// Locks and sessions must end even on a disk without any room. So they may take one part in overdraftShare of
// Disk.Floor, which is a quarter of a memtable. One lease gets at most one part in overdraftLeases of what is left.
const (
	overdraftShare  = 8
	overdraftLeases = 16
)

// Limit returns the most disk space that the next lease may take. room is the tightest Verdict.ExpiryRoom of the
// members, and is not 0. floor is Disk.Floor.
func (e *Expiry) Limit(room, floor int64, now time.Duration) int64 {
	for range min((now-e.began)/settleTime, time.Duration(len(e.unsettled))) {
		e.began, e.unsettled = now, [2]int64{0, e.unsettled[0]}
	}
	if e.left(room) > floor {
		e.overdrawn = 0
	}
	return max(e.left(room), (floor/overdraftShare-e.overdrawn)/overdraftLeases)
}

// Take counts a lease that is within the Limit for room.
func (e *Expiry) Take(room, bytes int64) {
	if bytes > e.left(room) {
		e.overdrawn += bytes
	}
	e.unsettled[0] += bytes
}

func (e *Expiry) left(room int64) int64 { return room - e.unsettled[0] - e.unsettled[1] }
