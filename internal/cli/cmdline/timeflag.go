package cmdline

import (
	"time"

	"holdfast/internal/lib/timetext"
)

// ParsePastTime parses the time in a flag. It refuses a time in the future, unless a command may have printed it:
// one that was rounded up to the second, or a restore point, which has a fraction and may be from a clock that was ahead.
func ParsePastTime(flag, text string, now time.Time) (time.Time, error) {
	t, err := ParseTime(flag, text, now)
	if err == nil && t.Sub(now) >= time.Second && t.Nanosecond() == 0 {
		return time.Time{}, BadArguments("--%s is %s, which is in the future: it is %s now", flag, timetext.Format(t), timetext.Format(now))
	}
	return t, err
}

// ParseTime reads a time, or a duration before now, from the value of a flag. --since=0 means now.
func ParseTime(flag, text string, now time.Time) (time.Time, error) {
	if flag == "since" && text == "0" {
		return now, nil
	}
	t, err := timetext.Parse(text, now)
	if err != nil {
		return t, BadArguments("--%s is %q, but %v", flag, text, err)
	}
	return t, nil
}
