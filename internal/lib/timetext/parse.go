package timetext

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/lib/lazy"
)

// The years that Parse accepts. Their times are positive numbers of nanoseconds in 64 bits.
const (
	firstYear = 1971
	lastYear  = 2261
)

var errForm = errors.New(`it must be a time such as 2026-01-31T17:00:00Z, "2026-01-31 17:00" or 17:00, or a duration such as 20m, 1d12h or "10m ago"`)

// Parse reads a time, or a duration before now. A time without a zone is local. A time of day alone is the last one
// before now. The result may lie in the future. The error is a clause that says what is wrong.
func Parse(text string, now time.Time) (time.Time, error) { return parse(text, now, localZone) }

// parse reads a duration before now, or a day and time of day, and checks the year. local returns the zone for a time
// that names none.
func parse(text string, now time.Time, local func() (*time.Location, error)) (t time.Time, err error) {
	text = strings.Join(strings.Fields(text), " ")
	if ago, ok := duration(strings.ToLower(text)); ok {
		t = now.Add(-ago)
	} else if t, err = clockTime(text, now, local); err != nil {
		return time.Time{}, err
	}
	if t.Year() < firstYear || t.Year() > lastYear {
		return time.Time{}, fmt.Errorf("it must lie in the years %d to %d", firstYear, lastYear)
	}
	return t, nil
}

var amount = lazy.Regexp(`^ ?(\d+\.?\d*|\.\d+) ?([a-zµ]+)`)

var units = map[time.Duration]string{
	time.Nanosecond: "ns", time.Microsecond: "us µs", time.Millisecond: "ms",
	time.Second: "s sec secs second seconds", time.Minute: "m min mins minute minutes", time.Hour: "h hr hrs hour hours",
	24 * time.Hour: "d day days", 7 * 24 * time.Hour: "w week weeks",
}

// duration reads how long ago something was: now, 90s, 1d12h, -10m, "2 hours ago".
func duration(text string) (sum time.Duration, ok bool) {
	if text == "now" {
		return 0, true
	}
	text, ago := strings.CutSuffix(text, " ago")
	if !ago {
		text = strings.TrimPrefix(text, "-")
	}
	return addUp(text)
}

// ParseDuration reads the duration of a flag or a setting. It accepts all that time.ParseDuration does, with the same
// result, and also the units of Parse, such as 90d or "2 weeks". A day has 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if sum, ok := addUp(text); err != nil && ok && sum < century {
		return sum, nil
	}
	return d, err
}

// century ago is before firstYear, and two of them do not overflow.
const century = 100 * 365 * 24 * time.Hour

// addUp adds pairs of a number (match[1]) and a unit (match[2]), up to a century.
func addUp(text string) (sum time.Duration, ok bool) {
	for ok = false; text != ""; ok = true {
		match := amount().FindStringSubmatch(text)
		if match == nil {
			return 0, false
		}
		var unit time.Duration
		for length, names := range units {
			if slices.Contains(strings.Fields(names), match[2]) {
				unit = length
			}
		}
		n, err := strconv.ParseFloat(match[1], 64)
		if err != nil || unit == 0 {
			return 0, false
		}
		sum = min(sum+time.Duration(min(n*float64(unit), float64(century))), century)
		text = text[len(match[0]):]
	}
	return sum, ok
}

// dayAndTime matches a day, a time of day, an offset and the name of a zone. Each may be missing.
var dayAndTime = lazy.Regexp(`^(?i)(\d{4}-\d\d-\d\d|today|yesterday)?(?:(?:^|[T ])(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?)?` +
	`(?: ?([+-]\d\d(?::?\d\d)?))?(?: ?([a-z][a-z0-9_/+-]*))?$`)

// clockTime parses a day, a time of day, or both, with an optional zone; local gives the default. A time without a day
// means its last occurrence. One that daylight saving time skips or repeats is an error. The groups of match are 1 day,
// 2 hours and minutes, 3 seconds, 4 UTC offset and 5 zone name.
func clockTime(text string, now time.Time, local func() (*time.Location, error)) (time.Time, error) {
	match := dayAndTime().FindStringSubmatch(text)
	if match == nil || match[1] == "" && match[2] == "" {
		return time.Time{}, errForm
	}
	day := strings.ToLower(match[1])
	zone, abbreviation, err := zoneIn(match[4], match[5], local)
	if err != nil {
		return time.Time{}, err
	}
	year, month, today := now.In(zone).Date()
	dateBefore := func(daysAgo int) string {
		return time.Date(year, month, today-daysAgo, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	}
	date := cmp.Or(map[string]string{"": dateBefore(0), "today": dateBefore(0), "yesterday": dateBefore(1)}[day], day)
	wallClock, err := time.Parse(time.DateTime, date+" "+cmp.Or(match[2], "00:00")+cmp.Or(match[3], ":00"))
	if err != nil {
		return time.Time{}, errors.New("there is no such day or time of day")
	}
	times := timesShowing(wallClock, zone)
	// Without a day, a time that is still to come today means yesterday.
	if day == "" {
		times = slices.DeleteFunc(times, now.Before)
		_, offset := now.In(zone).Zone()
		if len(times) == 0 && wallClock.Add(-time.Duration(offset)*time.Second).After(now) {
			wallClock = wallClock.AddDate(0, 0, -1)
			times = timesShowing(wallClock, zone)
		}
	}
	if len(times) == 0 {
		return time.Time{}, fmt.Errorf("the clocks in %s skipped %s; add an offset, as in +01:00", zone, wallClock.Format(time.DateTime))
	}
	if abbreviation != "" {
		times = slices.DeleteFunc(times, func(t time.Time) bool { return !strings.EqualFold(t.Format("MST"), abbreviation) })
	}
	switch len(times) {
	case 0:
		return time.Time{}, fmt.Errorf("%s is not the local zone at that time; use an offset, as in +01:00, or a name, as in Europe/Berlin", abbreviation)
	case 1:
		return times[0], nil
	}
	return time.Time{}, fmt.Errorf("the clocks showed that time twice; choose %s or %s", times[0].Format(time.RFC3339Nano), times[1].Format(time.RFC3339Nano))
}

// zoneIn returns the zone that a UTC offset and a zone name stand for; either may be empty. An abbreviation such as CST
// means several zones of the world, so it is returned with the local zone, for the caller to check that they agree.
func zoneIn(offset, name string, local func() (*time.Location, error)) (zone *time.Location, abbreviation string, err error) {
	universal := slices.Contains([]string{"Z", "UTC", "GMT"}, strings.ToUpper(name))
	switch {
	case offset != "":
		t, err := time.Parse("-0700", (strings.ReplaceAll(offset, ":", "") + "00")[:5])
		_, seconds := t.Zone()
		if err != nil || universal && seconds != 0 || strings.Contains(name, "/") {
			return nil, "", errors.New("its zone must be one offset, as in +01:00")
		}
		return time.FixedZone(offset, seconds), "", nil
	case universal:
		return time.UTC, "", nil
	case strings.Contains(name, "/"):
		if zone, err = time.LoadLocation(name); err != nil {
			return nil, "", fmt.Errorf("%s is not a time zone that this machine knows", name)
		}
		return zone, "", nil
	}
	if zone, err = local(); err != nil {
		return nil, "", fmt.Errorf("%w; add an offset to the time, as in +01:00", err)
	}
	return zone, name, nil
}

// timesShowing returns the instants, oldest first, at which the wall clock in zone equals the UTC wall clock
// of shown. There are none or two around a change of the offset.
func timesShowing(shown time.Time, zone *time.Location) (times []time.Time) {
	for _, days := range []int{-1, 0, 1} {
		_, offset := shown.AddDate(0, 0, days).In(zone).Zone()
		t := shown.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, then := t.Zone(); then == offset && !slices.ContainsFunc(times, t.Equal) {
			times = append(times, t)
		}
	}
	return times
}
