package archive

import (
	"fmt"
	"time"

	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/timetext"
)

// TimeRange is the earliest and the latest time of a file's exact restore points, in nanoseconds since 1970. It is a
// part of the file's name, so a listing tells which files a search by time must open. The zero TimeRange says nothing.
type TimeRange struct{ earliest, latest int64 }

// TimeRangeOf returns the TimeRange for the name of a file. It is zero if two times cannot stand for the restore
// points: if the clock was set back among them, or if the last one is not exact.
func TimeRangeOf(points []RestorePoint) (r TimeRange) {
	if !points[len(points)-1].exact() {
		return TimeRange{}
	}
	for _, point := range points {
		switch at := point.Time.UnixNano(); {
		case !point.exact():
		case at <= 0 || time.Duration(r.latest-at) > timetext.MaxSkew:
			return TimeRange{}
		case r.known():
			r = TimeRange{min(r.earliest, at), max(r.latest, at)}
		default:
			r = TimeRange{at, at}
		}
	}
	return r
}

func (r TimeRange) known() bool { return r != TimeRange{} }

// precedes reports whether it is known that no time of r is later than a time of next.
func (r TimeRange) precedes(next TimeRange) bool {
	return r.known() && next.known() && r.latest <= next.earliest
}

// suffix returns the end of a file's name. Releases up to 0.4.0 take it for a part of File.Unique.
func (r TimeRange) suffix() string {
	if !r.known() {
		return ""
	}
	return fmt.Sprintf("t%016x%016x", r.earliest, r.latest)
}

var timeRangeSuffix = lazy.Regexp(`^([0-9a-f]+)t([0-7][0-9a-f]{15})([0-7][0-9a-f]{15})$`)

// cutTimeRange splits the last field of a file's name into File.Unique and File.Times.
func cutTimeRange(field string) (unique string, r TimeRange) {
	if match := timeRangeSuffix().FindStringSubmatch(field); match != nil {
		times := parseHex(match[2:])
		if r = (TimeRange{int64(times[0]), int64(times[1])}); r.known() {
			return match[1], r
		}
	}
	return field, TimeRange{}
}
