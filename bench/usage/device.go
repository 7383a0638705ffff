package usage

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// CountWrites returns a function that tells how many bytes the block device of a directory has received since, from all
// programs. /proc/PID/io counts whole folios, which can be eight times as much. known is false for a file system
// without such a device.
func CountWrites(dir string) (since func() (bytes float64, known bool)) {
	before, known := sectorsWritten(dir)
	return func() (float64, bool) {
		now, stillKnown := sectorsWritten(dir)
		return float64(now-before) * 512, known && stillKnown
	}
}

func sectorsWritten(dir string) (sectors int64, known bool) {
	var info unix.Stat_t
	if unix.Stat(dir, &info) != nil {
		return 0, false
	}
	unix.Sync()
	content, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)))
	const writeSectors = 6 // the column; see Documentation/block/stat.rst of Linux
	fields := strings.Fields(string(content))
	if err != nil || len(fields) <= writeSectors {
		return 0, false
	}
	sectors, err = strconv.ParseInt(fields[writeSectors], 10, 64)
	return sectors, err == nil
}
