package backup

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// taken is a full backup of a series.
type taken struct {
	series   uint64
	revision ident.Revision
	minute   int
}

func (b taken) header() Header {
	return Header{Cluster: 7, BackupID: command.BackupBegun | b.series<<28, Revision: b.revision, Time: minute(b.minute)}
}

// numbered returns the backups as chains, with numbers in the given order.
func numbered(backups []taken) (chains []Chain) {
	for i, b := range backups {
		f := File{Header: b.header()}
		f.Number = uint64(i + 1)
		f.Name = fileName(&f.Header)
		chains = append(chains, Chain{f})
	}
	return chains
}

var offeredTime = regexp.MustCompile(`--at=(\S+) restores revision (\d+)`)

// A restore chooses by itself only if one history succeeds all others, whatever the numbers are (K6). Each choice that
// it offers otherwise restores what it says.
func TestHistories(t *testing.T) {
	const billion = 1_000_000_000
	for name, c := range map[string]struct {
		backups []taken
		want    string // the revision, or those of the choices
	}{
		"one history":                  {[]taken{{1, 10, 1}, {1, 20, 2}}, "20"},
		"a start without data":         {[]taken{{1, 21, 1}, {2, 1, 2}}, "choose 21 1"},
		"the empty cluster overtakes":  {[]taken{{1, 21, 1}, {2, 1, 2}, {2, 90, 3}}, "choose 21 90"},
		"a restore":                    {[]taken{{1, 21, 1}, {2, billion, 2}}, "1000000000"},
		"a restore after the start":    {[]taken{{1, 21, 1}, {2, 1, 2}, {3, billion, 3}}, "1000000000"},
		"a start after a restore":      {[]taken{{1, 21, 1}, {2, billion, 2}, {3, 1, 3}}, "choose 21 1000000000 1"},
		"a restore that keeps numbers": {[]taken{{1, 21, 1}, {2, 25, 2}}, "choose 21 25"},
		"the old site writes last":     {[]taken{{1, 10, 1}, {2, billion, 2}, {1, 20, 3}}, "choose 1000000000 20"},
		"the old site wrote between":   {[]taken{{2, billion, 2}, {1, 20, 3}, {2, billion + 1, 4}}, "choose 20 1000000001"},
		"disks were rolled back":       {[]taken{{1, 100, 1}, {1, 60, 2}}, "choose 100 60"},
		"and have caught up":           {[]taken{{1, 100, 1}, {1, 60, 2}, {1, 101, 3}}, "101"},
	} {
		for range 2 {
			slices.Reverse(c.backups)
			chains := numbered(c.backups)
			chain, err := Latest(chains)
			got := "choose"
			if err == nil {
				got = fmt.Sprint(chain.Newest().Revision)
			}
			for _, choice := range offeredTime.FindAllStringSubmatch(fmt.Sprint(err), -1) {
				got += " " + choice[2]
				at, err := time.Parse(time.RFC3339Nano, choice[1])
				check(t, err)
				if chain, err := AtTime(chains, at); err != nil || fmt.Sprint(chain.Newest().Revision) != choice[2] {
					t.Errorf("%s: %s gives %v, %v", name, choice[0], chain, err)
				}
			}
			if got != c.want || (Undecided(chains) == nil) != (err == nil) {
				t.Errorf("%s: got %q, want %q: %v", name, got, c.want, err)
			}
		}
	}
}

// A time or a revision that two histories have is no choice between them.
func TestPickAmongHistories(t *testing.T) {
	chains := numbered([]taken{{1, 10, 10}, {1, 21, 20}, {2, 15, 30}, {3, 1_000_000_000, 40}})
	got := func(chain Chain, err error) string {
		if _, choice := errors.AsType[*ChoiceError](err); choice {
			return "choose"
		}
		check(t, err)
		return fmt.Sprint(chain.Newest().Revision)
	}
	for at, want := range map[int]string{15: "10", 25: "21", 35: "choose", 45: "1000000000"} {
		if got := got(AtTime(chains, minute(at))); got != want {
			t.Errorf("minute %d: got %s, want %s", at, got, want)
		}
	}
	for revision, want := range map[ident.Revision]string{10: "choose", 21: "21", 1_000_000_000: "1000000000"} {
		if got := got(AtRevision(chains, revision)); got != want {
			t.Errorf("revision %d: got %s, want %s", revision, got, want)
		}
	}
}

// Releases up to 0.8.0 began each directory at 1. A copy of two such directories has the newest backup under a low
// number, and may have two backups with one number.
func TestCopyOfLostDirectory(t *testing.T) {
	copied := vfs.NewMem()
	for _, days := range [][][2]ident.Revision{{{0, 10}, {10, 20}, {0, 30}, {30, 40}}, {{0, 50}, {50, 55}}} {
		fs := vfs.NewMem()
		d := open(t, fs)
		for _, day := range days {
			write(t, d, day[0], day[1])
		}
		if days[0][1] == 50 {
			pack(t, fs, "000001-full.backup", ".gz", gzipWriter)
		}
		_, err := vfs.Clone(fs, copied, "b", "b")
		check(t, err)
	}
	chain, err := Latest(list(t, copied))
	if got := describe([]Chain{chain}); err != nil || got != "000001-full.backup.gz 0-50, 000002-changes.backup 50-55, | " {
		t.Errorf("the latest is %s: %v", got, err)
	}
}

// A full backup without a header may be of any history and any age, so every way to pick a backup asks (K6).
func TestUnknownFullBackup(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	write(t, d, 0, 20)
	write(t, d, 0, 10)
	put(t, fs, "000001-full.backup", nil)
	chains := list(t, fs)
	_, latest := Latest(chains)
	_, byTime := AtTime(chains, minute(30))
	_, byRevision := AtRevision(chains, 10)
	for _, err := range []error{latest, byTime, byRevision, Undecided(chains)} {
		if text := fmt.Sprint(err); !strings.Contains(text, "000001-full.backup") || !offeredTime.MatchString(text) {
			t.Errorf("got %v", err)
		}
	}
	if _, err := AtTime(chains, minute(10)); err != nil {
		t.Errorf("the offered time: %v", err)
	}
}

// A directory that begins again takes other numbers, and no file counts as missing between the two.
func TestNumbersFromTheClock(t *testing.T) {
	copied := vfs.NewMem()
	for _, revision := range []ident.Revision{10, 20} {
		fs := vfs.NewMem()
		w, err := open(t, fs).Create(Header{Time: minute(int(revision))})
		check(t, err)
		for _, chunk := range chunksOf(t, revision) {
			check(t, w.Write(chunk))
		}
		f, err := w.Finish()
		if check(t, err); f.Name != fmt.Sprint(f.Time.UnixMilli(), "000001-full.backup") {
			t.Errorf("the first file is %s", f.Name)
		}
		_, err = vfs.Clone(fs, copied, "b", "b")
		check(t, err)
	}
	chains := list(t, copied)
	if chain, err := AtTime(chains, minute(15)); len(chains) != 2 || FirstMissing(chains) != 0 || err != nil {
		t.Errorf("the copy has %s, and gives %v, %v", describe(chains), chain, err)
	}
	for _, now := range []time.Time{{}, time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)} {
		if name := fileName(&Header{Number: firstNumber(now)}); !namePattern().MatchString(name) {
			t.Errorf("the name at %v is %s", now, name)
		}
	}
}

// rot changes a byte in the middle of a file, which only its SHA-256 shows.
func rot(t *testing.T, fs vfs.FS, name string) {
	f, err := fs.OpenReadWrite("b/"+name, vfs.WriteCategoryUnspecified)
	check(t, err)
	_, err = f.WriteAt([]byte("rot"), int64(headerLen)+20)
	check(t, errors.Join(err, f.Close()))
}

// A damaged chain does not count for Prune (K7), and a restore offers none.
func TestDamagedChainDoesNotCount(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	for _, revision := range []ident.Revision{10, 20, 30, 40} {
		write(t, d, 0, revision)
	}
	rot(t, fs, "000003-full.backup")
	if removed, _, err := d.Prune(t.Context(), 2, noneForeign); fmt.Sprint(removed) != "[000001-full.backup]" || err != nil {
		t.Errorf("removed %v, %v", removed, err)
	}
	rot(t, fs, "000004-full.backup")
	_, err := Intact(t.Context(), fs, "b", list(t, fs), Latest)
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "--at=2026-01-02T03:20:00Z restores") {
		t.Errorf("the latest: %v", err)
	}
}
