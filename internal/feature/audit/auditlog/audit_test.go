package auditlog

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// write appends lines for the entries from first to last, three to an entry.
func write(t *testing.T, f *File, first, last uint64) {
	t.Helper()
	for index := first; index <= last; index++ {
		for part := range 3 {
			if !f.Last().Before(index, part) {
				continue
			}
			l := Line{Time: "2026-12-01T17:03:19.998Z", Index: index, Part: part, User: "ops", Method: "Put", Keys: []string{fmt.Sprint("<key&", index, part)}, Result: "ok"}
			if err := f.Append(&l); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}

func check(t *testing.T, path string, marks map[uint64]Chain) (Checker, error) {
	t.Helper()
	files, err := Files(path)
	if err != nil {
		t.Fatal(err)
	}
	c := Checker{Marks: marks}
	return c, c.CheckFiles(files)
}

// A full file never takes the name of another one, and comes after all others, whatever the clock says.
func TestFullNames(t *testing.T) {
	f := &File{path: filepath.Join(t.TempDir(), "audit.log")}
	now := time.Date(2026, 12, 1, 17, 3, 19, 998e6, time.UTC)
	var want []string
	for _, at := range []time.Time{now, now, now.Add(time.Millisecond), now.Add(-time.Hour), now.Add(time.Second)} {
		name, err := f.rotatedName(at)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name+".gz", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		want = append(want, name+".gz")
	}
	if got, err := Files(f.path); err != nil || !slices.Equal(got, want) || len(slices.Compact(got)) != 5 {
		t.Errorf("the files are %q, %v, and were made in the order %q", got, err, want)
	}
}

// A writer that starts again, after a crash too, continues behind the last line over all files: no
// line is missing and none is there twice (U2, U3).
func TestContinues(t *testing.T) {
	for _, compress := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "audit.log")
		o := Options{MaxBytes: 2000, Compress: compress}
		for life := range uint64(8) {
			f, err := Open(path, o)
			if err != nil {
				t.Fatal(err)
			}
			write(t, f, 1, 3*life+3)
			f.Close()
			torn, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := torn.WriteString(`{"line":`); err != nil {
				t.Fatal(err)
			}
			torn.Close()
		}
		f, err := Open(path, o)
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
		if _, err := check(t, path, nil); err != nil {
			t.Error(err)
		}
		files, err := Files(path)
		if err != nil || len(files) < 3 {
			t.Fatalf("%v: the files are %v", err, files)
		}
		next := Position{1, 0}
		err = eachParsed(files, func(l *Line) error {
			if l.Method == MethodFile {
				return nil
			}
			if got := (Position{l.Index, l.Part}); got != next {
				return fmt.Errorf("line %d tells of %v, expected is %v", l.Line, got, next)
			}
			if next.Part++; next.Part == 3 {
				next = Position{next.Index + 1, 0}
			}
			return nil
		})
		if err != nil || next.Index != 25 {
			t.Errorf("%v: the lines end before %v", err, next)
		}
	}
}

// The entries of another data directory are told from the first on, in a new file.
func TestOtherDirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	for _, data := range []string{"one", "one", "two", "two"} {
		f, err := Open(path, Options{Data: data})
		if err != nil {
			t.Fatal(err)
		}
		write(t, f, 1, 4)
		f.Close()
	}
	c, err := check(t, path, nil)
	if files, _ := Files(path); err != nil || len(files) != 2 || c.Lines != 2*(1+4*3) {
		t.Errorf("%v: %d lines in %v", err, c.Lines, files)
	}
	if c.Repeated != 4*3 { // both directories had the same entries
		t.Errorf("%d lines count as repeated", c.Repeated)
	}
}

// A reader that follows gets each line once, over the beginnings of new files too.
func TestFollow(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f, err := Open(path, Options{MaxBytes: 1000})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	next, round := uint64(1), uint64(0)
	err = Follow(path, Period{}, func() error {
		if round++; round > 20 {
			return errStop
		}
		write(t, f, 1, 2*round)
		return nil
	}, func(text []byte) error {
		l, err := Parse(text[:len(text)-1])
		if l.Line != next {
			t.Errorf("line %d comes in the place of line %d", l.Line, next)
		}
		next = l.Line + 1
		return err
	})
	if lines, _ := f.State(); !errors.Is(err, errStop) || next != lines+1 {
		t.Errorf("%v: it ends before line %d of %d", err, next, lines)
	}
}

// Any line that is altered, removed, inserted or swapped is found (U1). So is a file that was written
// anew as a whole, if the cluster knows a chain of it.
func TestFindsAlterations(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f, err := Open(path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	write(t, f, 1, 4)
	lines, chain := f.State()
	marks := map[uint64]Chain{lines: chain}
	write(t, f, 5, 6)
	f.Close()
	if c, err := check(t, path, marks); err != nil || c.Marked != 1 || c.Lines != 19 {
		t.Fatalf("%v: %+v", err, c)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text := strings.SplitAfter(strings.TrimSuffix(string(whole), "\n"), "\n")
	text[len(text)-1] += "\n"
	altered := func(what string, lines ...string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := check(t, path, marks); !errors.Is(err, ErrLine) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for i := range text {
		before, after := text[:i:i], text[i+1:]
		altered(fmt.Sprint("another user in line ", i), append(append(before, strings.Replace(text[i], `"result":"ok"`, `"result":"no"`, 1)), after...)...)
		if i < len(text)-1 {
			altered(fmt.Sprint("without line ", i), append(before, after...)...)
			altered(fmt.Sprint("lines swapped at ", i), append(append(before, after[0], text[i]), after[1:]...)...)
		}
		altered(fmt.Sprint("twice line ", i), append(append(before, text[i], text[i]), after...)...)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if f, err = Open(path, Options{}); err != nil {
		t.Fatal(err)
	}
	write(t, f, 2, 7)
	f.Close()
	if _, err := check(t, path, marks); !errors.Is(err, ErrLine) {
		t.Errorf("the file was written anew: %v", err)
	}
}

// eachParsed calls visit for the lines of files, in order.
func eachParsed(files []string, visit func(l *Line) error) (err error) {
	for _, name := range files {
		err = errors.Join(err, eachLine(name, func(text []byte) error {
			l, err := Parse(text)
			return cmp.Or(err, visit(&l))
		}))
	}
	return err
}
