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

// ParseUntil reads the value of --until, and refuses a time before since, which may be zero. A time of day alone means
// its last occurrence, unless that is before since: at 03:00, the period from 02:00 to 04:00 ends today.
func ParseUntil(text string, since, now time.Time) (time.Time, error) {
	until, err := ParseTime("until", text, now)
	if err != nil || !until.Before(since) {
		return until, err
	}
	// Only a time of day can follow "today".
	if today, err := timetext.Parse("today "+text, now); err == nil && !today.Before(since) {
		return today, nil
	}
	return time.Time{}, BadArguments("--until is %s, which is before --since, %s", timetext.Format(until),
		timetext.Format(since))
}

// ParsePeriod reads the values of --since and --until, and returns milliseconds since 1970. Without --until, end is 0.
// Without --since, the period has the given length.
func ParsePeriod(since, until string, length time.Duration, now time.Time) (start, end int64, err error) {
	var first time.Time
	if since != "" {
		if first, err = ParsePastTime("since", since, now); err != nil {
			return 0, 0, err
		}
	}
	last := now
	if until != "" {
		if last, err = ParseUntil(until, first, now); err != nil {
			return 0, 0, err
		}
		end = max(last.UnixMilli(), 1)
	}
	if since == "" {
		first = last.Add(-length)
	}
	return max(first.UnixMilli(), 0), end, nil
}

// DescribePeriod returns a result of ParsePeriod in words, because a time of day may have meant yesterday.
func DescribePeriod(start, end int64) string {
	until := "now"
	if end != 0 {
		until = timetext.Format(time.UnixMilli(end))
	}
	if start == 0 {
		return "until " + until
	}
	return "from " + timetext.Format(time.UnixMilli(start)) + " until " + until
}
