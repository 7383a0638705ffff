package auditlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// second returns a time after that of the system's clock, which the first line of a file may have.
func second(n int) time.Time { return time.Date(2200, 1, 1, 0, 0, n, 0, time.UTC) }

func appendAt(t *testing.T, f *File, at time.Time) {
	t.Helper()
	must(t, f.Append(&Line{Time: at.Format(TimeLayout), Index: f.Last().Index + 1, Method: "Put", Result: "ok"}))
}

// readPeriod returns the indexes of the puts in a period, and how many lines were read for that.
func readPeriod(path string, p Period) (indexes []uint64, read int, err error) {
	err = Follow(path, p, func() error { return errStop }, func(text []byte) error {
		l, err := Parse(text[:len(text)-1])
		if read++; l.Method == "Put" && p.Includes(text) {
			indexes = append(indexes, l.Index)
		}
		return err
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return indexes, read, err
}

// A period has exactly its lines, whatever the clocks did, over restarts and logrotate too (U6).
func TestPeriods(t *testing.T) {
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 70))
		path, o := filepath.Join(t.TempDir(), "audit.log"), Options{MaxBytes: 2000, Compress: seed == 1}
		var times []time.Time
		for life := range 4 {
			f, err := Open(path, o)
			must(t, err)
			for range 25 {
				at := second(len(times))
				if random.IntN(15) == 0 {
					at = second(random.IntN(120))
				}
				appendAt(t, f, at)
				times = append(times, at)
			}
			must(t, errors.Join(f.Sync(), f.Close()))
			if random.IntN(3) == 0 {
				must(t, os.Rename(path, fmt.Sprint(path, ".", life)))
			}
		}
		for since := 0; since < 120; since += 3 {
			p := Period{second(since), second(since + random.IntN(30))}
			var want []uint64
			for i, at := range times {
				if !at.Before(p.Since) && !at.After(p.Until) {
					want = append(want, uint64(i+1))
				}
			}
			if got, _, err := readPeriod(path, p); err != nil || !slices.Equal(got, want) {
				t.Fatalf("seed %d, %v: got %v, %v, want %v", seed, p, got, err, want)
			}
		}
	}
}

// Neither a period nor a rotation makes a reader read old files. A file that is missing within the period is reported.
func TestOldFilesAreNotRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f, err := Open(path, Options{MaxBytes: 2000})
	must(t, err)
	defer f.Close()
	for i := range 150 {
		appendAt(t, f, second(i))
	}
	must(t, f.Sync())
	for _, p := range []Period{{Since: second(145)}, {second(50), second(54)}, {Until: second(4)}} {
		if got, read, err := readPeriod(path, p); err != nil || len(got) != 5 || read > 40 {
			t.Errorf("%v: %d lines were read for %v, %v", p, read, got, err)
		}
	}
	files, err := Files(path)
	must(t, err)
	rotated := false
	err = Follow(path, Period{}, func() error {
		if rotated {
			return errStop
		}
		rotated = true
		for range 30 {
			appendAt(t, f, second(150))
		}
		return errors.Join(f.Sync(), os.WriteFile(files[0], []byte("a reader would report this\n"), 0o600))
	}, func([]byte) error { return nil })
	if !errors.Is(err, errStop) {
		t.Errorf("after a rotation: %v", err)
	}
	lost, err := firstLine(files[8])
	must(t, errors.Join(err, os.Remove(files[8])))
	if _, _, err := readPeriod(path, Period{Since: second(145)}); err != nil {
		t.Errorf("after the damage: %v", err)
	}
	at := second(int(lost.Index) + 2)
	if _, _, err := readPeriod(path, Period{at, at}); !errors.Is(err, ErrLine) {
		t.Errorf("within the missing file: %v", err)
	}
}

// The first lines of stored files go on ruling out the files before them, and today's writer continues their times.
// Each of the files in testdata/periods has some of 20 puts, one a second.
func TestGoldenPeriods(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	must(t, os.CopyFS(filepath.Dir(path), os.DirFS("testdata/periods")))
	must(t, new(Checker).CheckPath(path))
	header, err := firstLine(path)
	must(t, err)
	got := fmt.Sprint(header.PreviousStart, " ", header.PreviousEarliest, " ", header.PreviousLatest, " ",
		header.LatestSoFar)
	if want := "10 2200-01-01T00:00:08.000Z 2200-01-01T00:00:14.000Z 2200-01-01T00:00:14.000Z"; got != want {
		t.Errorf("the first line says %s, want %s", got, want)
	}

	f, err := Open(path, Options{MaxBytes: 1500})
	must(t, err)
	for i := range 10 {
		appendAt(t, f, second(20+i))
	}
	must(t, errors.Join(f.Sync(), f.Close(), new(Checker).CheckPath(path)))
	files, err := Files(path)
	must(t, err)
	must(t, os.WriteFile(files[0], []byte("a reader would report this\n"), 0o600))
	indexes, _, err := readPeriod(path, Period{second(18), second(21)})
	if err != nil || !slices.Equal(indexes, []uint64{19, 20, 21, 22}) {
		t.Errorf("the period has %v, %v", indexes, err)
	}
}
