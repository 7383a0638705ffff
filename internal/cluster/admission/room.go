package admission

import "holdfast/internal/cluster/space"

// QuotaRoom returns the room above a quota: a sixteenth of it. A quota of 0 sets no limit.
func QuotaRoom(quota, used int64) Room {
	if quota <= 0 {
		return Room{}
	}
	size := max(1, quota/16)
	return Room{Size: size, Left: max(0, min(size, quota+size-used))}
}

// DiskMeter measures the room of a disk whose free space is below the reserve: a quarter of that reserve. Each shortage
// begins with the zero value.
//
// The free space alone cannot tell what is left. It changes in large steps and long after the writes, and it may be far
// below the reserve when the shortage is noticed.
type DiskMeter struct {
	began     bool
	freeFirst int64 // when the shortage began
	spent     int64
}

// DiskFacts are the inputs of a DiskMeter, in bytes.
type DiskFacts struct {
	Reserve, Free int64
	Written       int64 // the DiskCost of the small writes since the last measurement
	Unflushed     int64 // of the log, which the store has yet to write to its files
}

// Measure returns the room that is left.
func (m *DiskMeter) Measure(f DiskFacts) Room {
	if !m.began {
		m.began, m.freeFirst = true, f.Free
	}
	// The writes cannot have taken more than the disk has lost or is about to lose. So freed space refills the room.
	lost := m.freeFirst - f.Free + 2*f.Unflushed
	m.spent = max(0, min(m.spent+f.Written, lost))
	size := max(1, space.SmallWrites.Of(f.Reserve))
	// A restart forgets what was spent, and another program may fill the disk. In any case the last quarter of the
	// reserve is left to deletes and compactions.
	return Room{Size: size, Left: max(0, min(size-m.spent, f.Free-size))}
}
