package space

// A Share is a part of the reserve, in sixteenths.
type Share int64

// The reserve pays for what a member still writes after it has begun to refuse growth. The shares add up to the whole,
// so no part takes the space of another. Merges and sweeps have no share, because they have MergeRoom.
const (
	UnflushedLog Share = 4 // the log of the entries that the store has not flushed
	KeptLog      Share = 1 // the log that a full disk keeps for other members
	Segment      Share = 1 // the next segment of the log, which is allocated in advance
	Flushes      Share = 6 // the tables of all memtables that can exist at once
	SmallWrites  Share = 4 // the allowance under NOSPACE

	wholeReserve Share = 16
)

// Of returns the bytes of s.
func (s Share) Of(reserve int64) int64 {
	return int64(float64(reserve) * float64(s) / float64(wholeReserve))
}

const (
	// storeShare is the part of the store that merges get as their room.
	storeShare = 4
	// MergeReserves limits that room, in reserves. It is the size of the largest merge that Pebble chooses: a table of
	// a quarter of the reserve, and the ten times as many bytes below it.
	MergeReserves = 3
)

// MergeRoom returns the free space that a store of this size needs for its merges and sweeps.
func MergeRoom(storeBytes, reserve int64) int64 {
	return min(max(storeBytes, 0)/storeShare, MergeReserves*reserve)
}
