// Package timetext reads times as people type them, writes times for people, and finds the state that a time stands for.
//
// Invariants:
//
//	Z1  Every text that Format, Point and Exact write names its zone, and Parse reads it as the same time in any zone.
//	Z2  Parse never guesses. It refuses a local time that the clocks showed twice or skipped, and any local time
//	    while TZ cannot be understood.
//	Z3  Search finds the record whose time Point or Exact has written. It refuses any other time that a jump of a
//	    clock has made ambiguous.
//
// Use: Parse for a flag, Point for the time of a state that can be restored, Format for other times in a message or
// table, Exact for a command that somebody will run. Backups, the archive and members all look times up with Search.
package timetext

import "time"

// Format writes a time in the local zone, to the second: 2026-12-25 18:39:44+09:00, or with Z for UTC.
func Format(t time.Time) string { return Local(t).Format("2006-01-02 15:04:05Z07:00") }

// Point writes the time of a state so that --at selects this state: as Format does, but rounded up to the microsecond.
// A time that is known only to the second gets no fraction.
func Point(t time.Time) string {
	if t.Nanosecond() == 0 {
		return Format(t)
	}
	return Local(RoundUp(t, time.Microsecond)).Format("2006-01-02 15:04:05.000000Z07:00")
}

// RoundUp returns the first multiple of unit that is not before t.
func RoundUp(t time.Time, unit time.Duration) time.Time { return t.Add(unit - 1).Truncate(unit) }

// Exact writes a time as one word in UTC, with all its digits.
func Exact(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// Local returns t in the local zone, or in UTC if TZ cannot be understood. Unlike t.Local, it knows rules such as TZ=JST-9.
func Local(t time.Time) time.Time {
	zone, err := localZone()
	if err != nil {
		return t.UTC()
	}
	return t.In(zone)
}
