package config

// The share of a disk that stays free if --min-free-bytes is not set. Package wiring derives the sizes of the member's
// files from it. So at every disk size, the reserve is enough for the log, a flush and a compaction of the store.
const (
	reserveShare = 8
	minReserve   = 16 * mib
	maxReserve   = 256 * mib // the default in table
)

// DiskReserve returns how much of a disk of this size stays free: an eighth, at least 16 MiB and at
// most 256 MiB. A size of 0 means that it is unknown, and counts as a large disk.
func DiskReserve(diskBytes uint64) uint64 {
	if diskBytes == 0 {
		return maxReserve
	}
	return min(max(diskBytes/reserveShare, minReserve), maxReserve)
}

// Reserve returns the free space below which writes that need space are refused. It is the value of
// --min-free-bytes, or DiskReserve if that is not set. A program that fills a Config itself cannot
// set exactly the default value, because it counts as not set.
func (c *Config) Reserve(diskBytes uint64) uint64 {
	if c.given("min-free-bytes") || c.MinFreeBytes != maxReserve {
		return uint64(c.MinFreeBytes)
	}
	return DiskReserve(diskBytes)
}

// The spool has the changes that are not written to the archive (--archive) yet. This is its share of a disk if
// --archive-spool is not set, and the maximum, which is the default in the table.
const (
	spoolShare = 10
	maxSpool   = 10 << 30
)

// Spool returns how many bytes can wait for the archive on a disk of this size. It is the value of
// --archive-spool. If that is not set, it is 10 GiB or a tenth of the disk, whichever is less. A
// size of 0 means that it is unknown, and counts as a large disk.
func (c *Config) Spool(diskBytes uint64) int64 {
	if c.given("archive-spool") || c.ArchiveSpool != maxSpool || diskBytes == 0 {
		return c.ArchiveSpool
	}
	return int64(min(maxSpool, diskBytes/spoolShare))
}
