package auditlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/testkit/seed"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shown returns what the command audit shows of the files at path.
func shown(path string) (text string, err error) {
	err = Follow(path, Period{}, func() error { return errStop }, func(line []byte) error {
		text += string(line)
		return nil
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return text, err
}

// forged returns lines with a valid chain, which follow the given line.
func forged(after uint64, chain Chain) []byte {
	var text []byte
	for i, l := range []Line{{Method: MethodFile, Previous: chain.String()}, {Method: "Put"}} {
		l.Line = after + 1 + uint64(i)
		text, chain = l.appendChained(text, chain)
		text = append(text, '\n')
	}
	return text
}

// Each file is removed, emptied, cut, altered and rewritten. The check fails exactly if a line is lost, also after the
// writer has gone on. A reader gets all lines or an error.
func TestDamage(t *testing.T) {
	for _, compress := range []bool{false, true} {
		dir := t.TempDir()
		path := filepath.Join(dir, "audit.log")
		o := Options{MaxBytes: 900, Compress: compress}
		f, err := Open(path, o)
		must(t, err)
		write(t, f, 1, 5)
		must(t, f.Close())
		o.MarkLine, o.MarkChain = f.State()
		ledger, err := shown(path)
		must(t, err)
		files, err := Files(path)
		if must(t, err); len(files) < 3 || strings.Count(ledger, `"Put"`) != 15 {
			t.Fatalf("the files %v have\n%s", files, ledger)
		}
		whole := map[string][]byte{}
		for _, name := range files {
			whole[name], err = os.ReadFile(name)
			must(t, err)
		}
		put := func(name string, content []byte) {
			must(t, os.WriteFile(name, content, 0o600))
			must(t, os.Chtimes(name, time.Time{}, time.Now().Add(-time.Hour))) // nobody is writing it
		}
		verify := func() error {
			c := Checker{Marks: map[uint64]Chain{o.MarkLine: o.MarkChain}}
			return c.CheckPath(path)
		}
		// try gives a file this content, or removes it.
		try := func(name, what string, content []byte, goOn bool) {
			if must(t, os.Remove(name)); content != nil {
				put(name, content)
			}
			text, readErr := shown(path)
			aged := name == files[0] && content == nil // as if it was removed because of its age
			harmless := text == ledger && readErr == nil || aged
			if err := verify(); (err == nil) != harmless || errors.Is(err, ErrNewer) {
				t.Fatalf("%s %s: the check says %v, and the reader %v", name, what, err, readErr)
			}
			// Only the cluster knows where the lines begin and end.
			oldest := name == files[0] && strings.HasSuffix(ledger, text)
			if readErr == nil && text != ledger && !oldest && (name != path || !strings.HasPrefix(ledger, text) && what != "rewritten") {
				t.Fatalf("%s %s: without an error the reader gets\n%s", name, what, text)
			}
			if !goOn {
				put(name, whole[name])
				return
			}
			if again, err := Open(path, o); err == nil {
				write(t, again, 6, 6)
				must(t, again.Close())
				lines, chain := again.State()
				c := Checker{Marks: map[uint64]Chain{lines: chain}}
				if err := c.CheckPath(path); (err == nil) != harmless {
					t.Fatalf("%s %s: after a restart the check says %v", name, what, err)
				}
			} else if harmless {
				t.Fatalf("%s %s: %v", name, what, err)
			}
			must(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
			for name, content := range whole {
				put(name, content)
			}
		}
		for _, name := range files {
			content := whole[name]
			try(name, "removed", nil, true)
			try(name, "emptied", []byte{}, true)
			try(name, "rewritten", forged(1000, Chain{}), true)
			try(name, "rewritten", forged(o.MarkLine, o.MarkChain), true)
			for at := 1; at < len(content); at++ {
				if boundary := content[at-1] == '\n' || at == len(content)-1; boundary || at%7 == 0 {
					try(name, fmt.Sprint("cut at ", at), content[:at], boundary)
					altered := bytes.Clone(content)
					altered[at] ^= 1 << seed.Rand(t).IntN(8)
					try(name, fmt.Sprintf("with %#x at %d", altered[at], at), altered, false)
				}
			}
		}
	}
}

// No change is lost while logrotate renames, packs and removes the file, and the chain goes through all files (U5).
func TestLogrotate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f, err := Open(path, Options{})
	must(t, err)
	write(t, f, 1, 1)
	ctx, stop := context.WithCancel(t.Context())
	var logrotate sync.WaitGroup
	turn := make(chan bool)
	logrotate.Go(func() {
		defer stop()
		for n := 30; n > 0; n-- {
			<-turn
			name := fmt.Sprint(path, ".", n)
			if err := os.Rename(path, name); err != nil {
				t.Error(err)
			}
			<-turn // as with delaycompress; lines that miss the packed file would be missing numbers
			if n%2 == 0 {
				if err := compress(name); err != nil {
					t.Error(err)
				}
			}
		}
	})
	last := uint64(1)
	for ctx.Err() == nil || f.Check() != nil || f.Last().Index < last {
		if ctx.Err() == nil {
			last++
		}
		for index := f.Last().Index + 1; index <= last && err == nil; index++ {
			err = f.Append(&Line{Index: index, Method: "Put", Result: "ok"})
		}
		if err == nil {
			err = f.Sync()
		}
		for errors.Is(err, ErrMoved) {
			_ = f.Close()
			var again *File
			if again, err = f.Reopen(); err == nil {
				f = again
			}
		}
		must(t, err)
		select {
		case turn <- true:
		default:
		}
	}
	logrotate.Wait()
	defer f.Close()
	var c Checker
	must(t, c.CheckPath(path))
	files, err := Files(path)
	must(t, err)
	told := map[uint64]bool{}
	must(t, eachParsed(files, func(l *Line) error {
		told[l.Index] = told[l.Index] || l.Method == "Put"
		return nil
	}))
	for index := uint64(1); index <= last; index++ {
		if !told[index] {
			t.Fatalf("entry %d of %d is in none of %d files", index, last, len(files))
		}
	}
}

// After copytruncate, writer and reader go on. A file that was emptied without a copy fails the check.
func TestTruncated(t *testing.T) {
	for _, copied := range []bool{true, false} {
		path := filepath.Join(t.TempDir(), "audit.log")
		f, err := Open(path, Options{})
		must(t, err)
		write(t, f, 1, 1)
		rounds, puts := 0, 0
		err = Follow(path, Period{}, func() error {
			if rounds++; rounds > 1 {
				return errStop
			}
			text, err := os.ReadFile(path)
			if must(t, err); copied {
				must(t, os.WriteFile(path+"-20261225", text, 0o600))
			}
			must(t, os.Truncate(path, 0))
			if err := f.Check(); !errors.Is(err, ErrMoved) {
				t.Fatalf("the writer says %v", err)
			}
			must(t, f.Close())
			f, err = f.Reopen()
			must(t, err)
			write(t, f, 1, 4)
			return f.Close()
		}, func(text []byte) error {
			puts += bytes.Count(text, []byte(`"Put"`))
			return nil
		})
		if !errors.Is(err, errStop) || puts != 12 {
			t.Errorf("the reader has %d changes: %v", puts, err)
		}
		if err := new(Checker).CheckPath(path); (err == nil) != copied {
			t.Errorf("copied is %v, and the check says %v", copied, err)
		}
	}
}

// A file of a later format is called newer, and nothing is appended to it.
func TestNewerFormat(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	const text = `{"line":"a1","format":2,"sum":"x"}` + "\n" + `{"line":"a2"}` + "\n"
	must(t, os.WriteFile(path, []byte(text), 0o600))
	_, openErr := Open(path, Options{})
	_, readErr := shown(path)
	for _, err := range []error{openErr, readErr, new(Checker).CheckPath(path)} {
		if !errors.Is(err, ErrNewer) || errors.Is(err, ErrLine) {
			t.Errorf("the error is %v", err)
		}
	}
	if now, err := os.ReadFile(path); err != nil || string(now) != text {
		t.Errorf("the file is now %q, %v", now, err)
	}
}

// A file of release 0.2.0 is read, searched and continued.
func TestReleasedFile(t *testing.T) {
	text, err := os.ReadFile("testdata/audit-v1.jsonl")
	must(t, err)
	path := filepath.Join(t.TempDir(), "audit.log")
	must(t, os.WriteFile(path, text, 0o600))
	data, err := DataID(path)
	must(t, err)
	f, err := Open(path, Options{Data: data})
	must(t, err)
	write(t, f, 1000, 1000)
	must(t, errors.Join(f.Close(), new(Checker).CheckPath(path)))
	var found []string
	must(t, eachParsed([]string{path}, func(l *Line) error {
		if l.MayAffect("k/205") || l.MayAffect("a") {
			found = append(found, l.Method)
		}
		return nil
	}))
	if !slices.Equal(found, []string{"Txn", "DeleteRange"}) {
		t.Errorf("the key is in %v", found)
	}
}

// A line concerns a prefix exactly if its range can hold such a key.
func TestConcerns(t *testing.T) {
	var keys []string // in order
	for _, a := range []string{"", "\"", "a", "\xff"} {
		for _, b := range []string{"\"", "a", "\xff"} {
			keys = append(keys, a+b)
		}
	}
	slices.Sort(keys)
	for i, first := range keys {
		for j := i + 1; j < len(keys); j++ {
			changed, refused := Line{KeyCount: 101}, Line{Request: fmt.Sprintf("key:%q range_end:%q", first, keys[j])}
			changed.SetBounds([]byte(first), []byte(keys[j]))
			for _, prefix := range keys {
				has := func(key string) bool { return strings.HasPrefix(key, prefix) }
				if want := slices.ContainsFunc(keys[i:j+1], has); changed.MayAffect(prefix) != want {
					t.Errorf("%s and the prefix %q: want %v", changed.Request, prefix, want)
				}
				if slices.ContainsFunc(keys[i:j], has) && !refused.MayAffect(prefix) {
					t.Errorf("%s does not concern the prefix %q", refused.Request, prefix)
				}
			}
		}
	}
}

// All files are replaced by one with a valid chain and higher numbers. The cluster's line is not in it, also if the
// first line claims to follow it.
func TestRenumbered(t *testing.T) {
	o := Options{MarkLine: 20, MarkChain: Chain{1}}
	for _, after := range []uint64{o.MarkLine, 1000} {
		path := filepath.Join(t.TempDir(), "audit.log")
		must(t, os.WriteFile(path, forged(after, o.MarkChain), 0o600))
		c := Checker{Marks: map[uint64]Chain{o.MarkLine: o.MarkChain}}
		if err := c.CheckPath(path); !errors.Is(err, ErrMissing) {
			t.Errorf("after line %d: %v", after, err)
		}
		f, err := Open(path, o)
		must(t, err)
		write(t, f, 1, 1)
		must(t, f.Close())
		if new(Checker).CheckPath(path) == nil {
			t.Errorf("after line %d: a restart has made the file valid", after)
		}
	}
}

// When compress is switched on, logrotate leaves the unpacked files and uses their numbers again. A packed copy still counts once.
func TestPackedBesideUnpacked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	f, err := Open(path, Options{})
	must(t, err)
	for i, suffix := range []string{".3", ".2", ".1"} {
		write(t, f, uint64(i+1), uint64(i+1))
		must(t, f.Close())
		must(t, os.Rename(path, path+suffix))
		f, err = f.Reopen()
		must(t, err)
	}
	defer f.Close()
	text, err := os.ReadFile(path + ".1")
	must(t, errors.Join(err, compress(path+".1"), compress(path+".2"), os.Rename(path+".3", path+".2"), os.WriteFile(path+".1", text, 0o600)))
	if files, err := Files(path); fmt.Sprint(files) != fmt.Sprint([]string{path + ".2", path + ".2.gz", path + ".1", path}) {
		t.Errorf("the files are %v, %v", files, err)
	}
	var c Checker
	must(t, c.CheckPath(path))
}
