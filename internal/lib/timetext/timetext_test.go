package timetext

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no zone files

	"holdfast/internal/testkit/seed"
)

const berlin = "CET-1CEST,M3.5.0,M10.5.0/3"

func in(tz string) func() (*time.Location, error) {
	return func() (*time.Location, error) { return zoneOf(tz) }
}

func TestParse(t *testing.T) {
	const christmas = "2026-12-25T18:40:00Z"
	for _, c := range []struct{ tz, now, text, want string }{
		{"UTC", christmas, "10m ago", "2026-12-25T18:30:00Z"},
		{"UTC", christmas, "2 Hours 5 min ago", "2026-12-25T16:35:00Z"},
		{"UTC", christmas, "1d12h", "2026-12-24T06:40:00Z"},
		{"UTC", christmas, "-1.5h", "2026-12-25T17:10:00Z"},
		{"UTC", christmas, "0s", christmas},
		{"UTC", christmas, "now", christmas},
		{"UTC", christmas, "19:00", "2026-12-24T19:00:00Z"},
		{"UTC", christmas, "yesterday 9:05", "2026-12-24T09:05:00Z"},
		{"JST-9", christmas, "2026-12-25 18:39:44Z", "2026-12-25T18:39:44Z"},
		{"JST-9", christmas, "2026-12-25 18:39:44 +0000", "2026-12-25T18:39:44Z"},
		{"JST-9", christmas, "2026-12-25 18:39:44.25 +0100 CET", "2026-12-25T17:39:44.25Z"},
		{"JST-9", christmas, "2026-12-25T18:39-05", "2026-12-25T23:39:00Z"},
		{"JST-9", christmas, "2026-12-25 18:39 Europe/Berlin", "2026-12-25T17:39:00Z"},
		{"JST-9", christmas, "2026-12-25 18:39:44", "2026-12-25T09:39:44Z"},
		{"JST-9", christmas, "2026-12-25", "2026-12-24T15:00:00Z"},
		{"JST-9", christmas, "03:00 JST", "2026-12-25T18:00:00Z"},
		{"<+0530>-5:30", christmas, "2026-12-25 12:00", "2026-12-25T06:30:00Z"},
		{":Asia/Tokyo", christmas, "2026-12-25 12:00", "2026-12-25T03:00:00Z"},
		{berlin, christmas, "2026-07-01 12:00", "2026-07-01T10:00:00Z"},
		{berlin, christmas, "2026-10-25 02:30 CEST", "2026-10-25T00:30:00Z"},
		{berlin, christmas, "2026-10-25 02:30", "choose 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"},
		{berlin, "2026-10-25T00:45:00Z", "02:30", "2026-10-25T00:30:00Z"},
		{berlin, "2026-10-25T09:00:00Z", "02:30", "twice"},
		{berlin, "2026-03-29T09:00:00Z", "02:30", "skipped"},
		{"Europe/Berlin", christmas, "2026-03-29 02:30", "skipped"},
		{berlin, christmas, "12:00 EST", "not the local zone"},
		{berlin, christmas, "5:00pm", "not the local zone"},
		{"Mars/Olympus", christmas, "12:00", "not a time zone that this machine knows"},
		{"JST", christmas, "12:00", "not a time zone that this machine knows"},
		{"JST", christmas, "12:00Z", "2026-12-25T12:00:00Z"},
		{"UTC", christmas, "2026-02-30", "no such day"},
		{"UTC", christmas, "12:00 +0100 UTC", "one offset"},
		{"UTC", christmas, "9999-01-01", "years"},
		{"UTC", christmas, "99999999999999999999w", "years"},
		{"UTC", christmas, "", "must be a time"},
		{"UTC", christmas, "0", "must be a time"},
		{"UTC", christmas, "+10m", "must be a time"},
		{"UTC", christmas, "3 months ago", "must be a time"},
	} {
		now, _ := time.Parse(time.RFC3339, c.now)
		at, err := parse(c.text, now, in(c.tz))
		if err == nil && Exact(at) != c.want || err != nil && (strings.HasSuffix(c.want, "Z") || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("TZ=%s %q: %s, %v; want %s", c.tz, c.text, Exact(at), err, c.want)
		}
	}
}

// What is written is read as the same time in any zone (Z1). Without its zone it is the same time, or refused (Z2).
func TestRoundTrip(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	random := seed.Rand(t)
	for _, tz := range []string{berlin, "America/St_Johns", "Australia/Lord_Howe"} {
		zone, err := zoneOf(tz)
		if err != nil {
			t.Fatal(err)
		}
		local, refused := func() (*time.Location, error) { return zone, nil }, 0
		for hour := range 365 * 24 * 2 {
			at := time.Date(2026, 1, 1, 0, 30*hour, random.IntN(1800), 0, time.UTC)
			for _, text := range []string{Format(at), Exact(at)} {
				if got, err := parse(text, at, local); err != nil || !got.Equal(at) {
					t.Fatalf("%s is read as %v, %v", text, got, err)
				}
			}
			if got, err := parse(at.In(zone).Format(time.DateTime), at, local); err != nil {
				refused++
			} else if !got.Equal(at) {
				t.Fatalf("%v is read as %v", at.In(zone), got)
			}
		}
		if refused != 2 && refused != 4 {
			t.Errorf("%s: %d half hours of the year were refused", tz, refused)
		}
	}
}
