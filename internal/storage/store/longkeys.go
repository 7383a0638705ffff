package store

// Tables hold some keys more than once. The index has a key for each block, and whole keys if neighbours share a long
// prefix. The manifest has the first and the last key of each table. That is little for keys of which a block has many.
// But a key that fills a block is in both levels of the index, and in the manifest.
const (
	shortKeyBytes = 2 << 10
	longKeyCopies = 4
)

// KeyWeight returns the most bytes that one record with a key of this length takes on disk for that key. For short keys
// it leaves out the indexes, which add up to an eighth.
func KeyWeight(length int) int64 {
	return int64(length + (longKeyCopies-1)*max(length-shortKeyBytes, 0))
}

// ManifestRoom returns the disk space that the manifest may still take beyond its usual size, for which the reserve has
// room. With long keys it is much larger. Pebble lets it double, and then writes a new one beside it. That cannot be
// given up.
func (db *DB) ManifestRoom() int64 {
	path := db.monitor.manifest.Load()
	if path == nil {
		return 0
	}
	info, err := db.fs.Stat(*path)
	if err != nil {
		return 0 // a new one has just replaced it, or Pebble meets the same failure
	}
	return 2 * max(info.Size()-2*manifestBytes(int64(db.LevelBytes())), 0)
}

// manifestBytes returns the size from which Pebble replaces the manifest. Its own 128 MiB would fill a small disk.
func manifestBytes(levelBytes int64) int64 { return max(levelBytes/16, 256<<10) }
