package timetext

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// localZone returns the zone that TZ names. Package time silently takes UTC for all but names of files.
var localZone = sync.OnceValues(func() (*time.Location, error) {
	if tz := os.Getenv("TZ"); tz != "" {
		return zoneOf(tz)
	}
	return time.Local, nil
})

// zoneOf reads a value of TZ: a name, a file, or a POSIX rule such as JST-9. Package time reads rules only in a zone
// file, so a rule is wrapped in one. If the rule is invalid, a sample time shows that file's placeholder abbreviation,
// noRule.
func zoneOf(tz string) (*time.Location, error) {
	name := strings.TrimPrefix(tz, ":")
	if zone, err := time.LoadLocation(name); err == nil {
		return zone, nil
	}
	var file []byte
	if strings.HasPrefix(name, "/") {
		file, _ = os.ReadFile(name) // what cannot be read is no zone below
	} else {
		file = zoneFile(name)
	}
	zone, err := time.LoadLocationFromTZData(name, file)
	if err == nil {
		if abbreviation, _ := time.Unix(1<<30, 0).In(zone).Zone(); abbreviation != noRule {
			return zone, nil
		}
	}
	return nil, fmt.Errorf("TZ=%q is not a time zone that this machine knows", tz)
}

// noRule is the abbreviation that a zone of zoneFile has if its rule is not valid.
const noRule = "???"

// zoneFile returns a zone file (RFC 8536) with one change, in 1901, and a POSIX rule for the time after it.
// Package time understands such rules only there.
func zoneFile(rule string) []byte {
	head := "TZif2" + strings.Repeat("\x00", 15)
	none := strings.Repeat("\x00", 12)
	counts := none + "\x00\x00\x00\x01" + "\x00\x00\x00\x01" + "\x00\x00\x00\x04" // one change, one kind of time, four letters
	change := "\xff\xff\xff\xff\x80\x00\x00\x00" + "\x00"
	kind := "\x00\x00\x00\x00\x00\x00" + noRule + "\x00"
	return []byte(head + none + none + head + counts + change + kind + "\n" + rule + "\n")
}
