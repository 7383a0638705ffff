package space

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const mib = 1 << 20

// usual returns the facts of a voter with a reserve of 16 MiB, 100 MiB to set aside, and this much free space in MiB.
func usual(free int64) Facts {
	return Facts{
		Disk: &Disk{
			Known: true, Free: free * mib, Reserve: 16 * mib,
			Deletion: 100 * mib, Counted: true, Covered: true, Unflushed: mib, Floor: 2 * mib,
		},
		StoreBytes: 40 * mib, EntryBytes: mib, Quota: 8000, Live: 1000,
	}
}

// words lists what a verdict says beyond "all is well".
func words(v Verdict) string {
	var all []string
	say := func(is bool, word string) {
		if is {
			all = append(all, word)
		}
	}
	say(v.Cause != None, "lacks-"+v.Cause.String())
	say(v.RefusesClients, "refuses-clients")
	say(v.RefusesGrowth, "refuses-all")
	say(v.OffersSmall, "offers")
	say(!v.AcceptsSmall, "no-small")
	say(v.Entries != AllEntries, [...]string{"", "metered", "paused", "catches-up"}[v.Entries])
	say(v.Alarm != AlarmUnneeded, [...]string{"", "near-quota", "alarm", "excused", "barred"}[v.Alarm])
	say(v.Ample, "ample")
	say(v.Urgency == 1, "urgent")
	say(v.Exempt, "exempt")
	say(v.Missing > 0, fmt.Sprint("missing-", v.Missing/mib))
	say(v.Uncovered > 0, fmt.Sprint("uncovered-", v.Uncovered/mib))
	say(v.ExpiryRoom > 0, fmt.Sprint("expiry-", v.ExpiryRoom/mib))
	return strings.Join(all, " ")
}

// Each row is a situation and its whole verdict.
func TestVerdicts(t *testing.T) {
	const full = "lacks-disk refuses-clients refuses-all offers catches-up alarm urgent"
	const overQuota = "lacks-quota refuses-clients refuses-all offers alarm ample"
	same := func(*Facts) {}
	merges := func(taken int64) func(*Facts) {
		return func(f *Facts) { f.Disk.MergeRoom, f.Disk.HadMergeRoom, f.Disk.Merging = 10*mib, true, taken*mib }
	}
	for _, c := range []struct {
		name   string
		free   int64
		change func(*Facts)
		want   string
	}{
		{"much room", 169, same, "ample"},
		{"three reserves and half the store", 168, same, ""},
		{"less than two reserves", 131, same, "urgent"},
		{"just the reserve", 116, same, "urgent"},
		{"less than the reserve", 115, same, full + " missing-3"},
		{"a large manifest", 116, func(f *Facts) { f.Disk.Manifest = mib }, full + " missing-3"},
		{"a full disk needs an eighth more", 117, func(f *Facts) { f.Disk.WasFull = true }, full + " missing-1"},
		{"and then has space", 118, func(f *Facts) { f.Disk.WasFull = true }, "urgent"},
		{"another program has taken the space", 20, same, full + " missing-98 uncovered-98 expiry-17"},
		{"nothing is free", 0, same, full + " missing-118 uncovered-118 expiry-0"},
		{"before the first measurement", 0, func(f *Facts) { f.Disk = nil }, ""},
		{"the free space is unknown", 0, func(f *Facts) { f.Disk.Known = false }, "ample"},

		{"an upgrade keeps a disk ample", 160, func(f *Facts) { f.Disk.Covered = false }, "ample exempt"},
		{"an upgrade with an ample disk that lacks the room", 110, func(f *Facts) { f.Disk.Covered = false },
			"ample exempt uncovered-8"},
		{"an upgrade with ample room", 169, func(f *Facts) { f.Disk.Covered = false }, "ample"},
		{"an upgrade", 60, func(f *Facts) { f.Disk.Covered = false }, "exempt uncovered-58 expiry-57"},
		{"an upgrade with a full disk", 15, func(f *Facts) { f.Disk.Covered = false },
			full + " exempt missing-3 uncovered-103 expiry-12"},
		{"an upgrade with room", 118, func(f *Facts) { f.Disk.Covered, f.SoleVoter = false, true }, "urgent"},
		{"an upgrade before the count", 118, func(f *Facts) { f.Disk.Covered, f.Disk.Counted = false, false },
			"ample expiry-115"},

		{"the room for merges", 126, merges(0), "urgent"},
		{"a write into that room", 125, merges(0), full + " missing-3"},
		{"a merge takes that room", 116, merges(10), "urgent"},
		{"and more", 115, merges(20), full + " missing-3"},
		{"a merge ends no alarm", 127, func(f *Facts) { merges(10)(f); f.Disk.WasFull = true }, full + " missing-1"},
		{"an upgrade without that room", 116, func(f *Facts) { f.Disk.MergeRoom = 10 * mib }, "urgent"},
		{"that room makes no upgraded disk short", 141, func(f *Facts) { f.Disk.MergeRoom = 10 * mib }, ""},
		{"but later it does", 141, merges(0), "urgent"},

		{"a snapshot fills the disk", 115, func(f *Facts) { f.Disk.Replacing = true },
			"lacks-disk offers catches-up excused urgent missing-3"},

		{"no inodes", 500, func(f *Facts) { f.Disk.NoInodes = true },
			"lacks-inodes refuses-clients refuses-all no-small catches-up alarm"},
		{"no log segment", 500, func(f *Facts) { f.LogBlocked = true },
			"lacks-log refuses-clients refuses-all no-small catches-up alarm"},
		{"no log segment beside a majority", 500, func(f *Facts) { f.LogBlocked, f.Dispensable = true, true },
			"lacks-log refuses-clients refuses-all no-small metered excused"},

		{"full beside a majority", 115, func(f *Facts) { f.Dispensable = true },
			"lacks-disk offers metered excused urgent missing-3"},
		{"and out of entries", 20, func(f *Facts) { f.Dispensable, f.EntryBytes, f.TurnsAway = true, 0, true },
			"lacks-disk refuses-clients offers no-small paused excused urgent missing-98 uncovered-98"},
		{"and still the leader", 20, func(f *Facts) { f.Dispensable, f.Leading = true, true },
			"lacks-disk offers metered excused urgent missing-98 uncovered-98 expiry-17"},
		{"needed again", 115, func(f *Facts) { f.TurnsAway, f.LeftBehind = true, true },
			"lacks-disk refuses-clients refuses-all offers no-small catches-up alarm urgent missing-3"},
		{"and has applied its alarm", 115, func(f *Facts) { f.Alarmed, f.OwnAlarm = true, true },
			"lacks-disk refuses-clients refuses-all offers alarm urgent missing-3"},
		{"a full observer", 115, func(f *Facts) { f.Observer, f.Dispensable = true, true },
			"lacks-disk offers metered barred urgent missing-3"},
		{"full with wrong data", 115, func(f *Facts) { f.Untrusted = true },
			"lacks-disk refuses-clients offers catches-up barred urgent missing-3"},

		{"at the quota", 500, func(f *Facts) { f.Live = 8000 }, overQuota},
		{"a request has not fit", 500, func(f *Facts) { f.QuotaRefused = true }, overQuota},
		{"an observer has no quota", 500, func(f *Facts) { f.Live, f.Observer = 9000, true }, "barred ample"},
		{"near the quota", 500, func(f *Facts) { f.Live = 7001 }, "near-quota ample"},
		{"that keeps the alarm", 500,
			func(f *Facts) { f.Live, f.Alarmed, f.OwnAlarm, f.RanOut = 7001, true, true, true },
			"lacks-quota refuses-clients refuses-all offers near-quota ample"},
		{"an alarm raised by hand", 500, func(f *Facts) { f.Alarmed, f.OwnAlarm = true, true },
			"refuses-clients refuses-all ample"},
	} {
		f := usual(c.free)
		c.change(&f)
		if got := words(Decide(&f)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// The invariants hold for every combination of facts.
func TestInvariants(t *testing.T) {
	for _, free := range []int64{0, 15, 17, 99, 104, 115, 117, 131, 500} {
		f := usual(free)
		d := f.Disk
		flags := []*bool{
			&d.NoInodes, &d.WasFull, &d.Counted, &d.Covered, &f.LogBlocked, &f.QuotaRefused, &f.Alarmed,
			&f.Leading, &f.Observer, &f.Untrusted, &f.Dispensable, &f.TurnsAway, &f.LeftBehind, &f.Needed,
		}
		for bits := range 2 << len(flags) {
			for i, flag := range flags {
				*flag = bits>>i&1 == 1
			}
			f.EntryBytes = int64(bits >> len(flags))
			if broken := brokenInvariant(f); broken != "" {
				t.Fatalf("%s: %+v, %+v: %+v", broken, f, *d, Decide(&f))
			}
		}
	}
}

func brokenInvariant(f Facts) string {
	v, d := Decide(&f), *f.Disk
	limited := v.RefusesClients || v.Entries == MeteredEntries || v.Entries == NoEntries
	before := d
	before.Deletion, f.Disk = 0, &before
	switch {
	case d.Covered && d.Free < d.Deletion+d.Reserve && !limited:
		return "P1"
	case d.Counted && d.Free >= d.Deletion+d.Unflushed+d.Floor && v.ExpiryRoom != 0:
		return "P2"
	case !d.Covered && v.RefusesClients && !Decide(&f).RefusesClients:
		return "P3"
	case !d.Covered && !f.SoleVoter && !v.Ample && Decide(&f).Ample:
		return "P3, for the others"
	case v.Entries == NoEntries && v.Alarm == AlarmNeeded, f.Alarmed && v.Entries != AllEntries:
		return "P4"
	case !f.Needed && v.CatchUpRoom > max(v.Remainder, 0), f.Needed && v.CatchUpRoom != d.Free:
		return "P5"
	case (v.Cause != None) != (v.Reason() != ""), v.Alarm == AlarmNeeded && v.Cause == None:
		return "a lack has no reason"
	case v.Remainder < -entrySlack && (v.EntryBytes > 0) != f.Untrusted:
		return "without room for deletions, entries are taken for a repair only"
	}
	return ""
}

// Leases take no more than the room until it is measured again. Without room only small ones end, and not for ever.
func TestExpiry(t *testing.T) {
	const floor = 2 * mib
	var e Expiry
	now := time.Hour
	end := func(room, bytes int64) (leases int) {
		for ; bytes <= e.Limit(room, floor, now); leases++ {
			e.Take(room, bytes)
		}
		return leases
	}
	expect := func(what string, got, want int) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %d leases end, want %d", what, got, want)
		}
	}
	expect("too large", end(10*mib, 11*mib), 0)
	expect("large", end(10*mib, 3*mib), 3)
	now += settleTime
	expect("before the room reflects those", end(10*mib, 3*mib), 0)
	now += settleTime
	expect("after that", end(4*mib, 3*mib), 1)
	expect("large without room", end(1, 20_000), 0)
	expect("locks without room", end(1, 1024), floor/overdraftShare/1024-overdraftLeases+1)
	now += time.Hour
	expect("more locks", end(1, 1024), 0)
	expect("with room again", end(10*mib, 10*mib), 1)
	expect("and a lock", min(end(1, 1024), 1), 1)
}
