package wal

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// TestCutAfterALostReplacement creates a segment for entries that were to replace others, and loses
// them in a crash. The old entries may be committed afterwards, so truncating the log must not lose
// them.
func TestCutAfterALostReplacement(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := newLog(t, fs, smallLog)
	must(t, l.Append(entriesOf(1, 10, 1, 300), hard(1, 0, 5)))
	must(t, l.Sync())
	// Another leader replaces the entries 6 to 10. Their segment is created, and the power fails
	// before they are synced.
	must(t, l.Append(entriesOf(6, 9, 2, 300), nil))
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	l = open(t, fs, ident.Position{}, smallLog)
	want := entriesOf(1, 10, 1, 300)
	sameEntries(t, all(t, l), want)
	// The next leader has the old entries. They are committed, and applied and flushed up to 8.
	must(t, l.Append(nil, hard(3, 0, 10)))
	must(t, l.Sync())
	must(t, l.Truncate(8))
	l.Evict(10)
	sameEntries(t, all(t, l), want[8:])
	must(t, l.Close())
	l = open(t, fs, ident.Position{Index: 8, Term: 1}, smallLog)
	sameEntries(t, all(t, l)[8-int(l.FirstIndex())+1:], want[8:])
}

// openAsBefore opens a log like a version of Holdfast that kept the empty segment of lost entries.
func openAsBefore(t *testing.T, fs vfs.FS) *Log {
	t.Helper()
	l := &Log{fs: fs, dir: testDir, id: testID, opts: smallLog.withDefaults(fs)}
	have, err := listFiles(fs, testDir)
	must(t, err)
	older, err := l.openSegments(have.segments)
	must(t, err)
	behind, err := l.recover(Witness{})
	must(t, err)
	must(t, l.cleanup(have, older))
	must(t, l.syncRecovered(behind))
	must(t, l.Mark())
	return l
}

// TestCutBehindAnOldMistake checks that such a log can be truncated without loss after more was
// written to it.
func TestCutBehindAnOldMistake(t *testing.T) {
	for name, more := range map[string]func(l *Log) error{
		"a hard state": func(l *Log) error { return l.Append(nil, hard(3, 0, 10)) },
		"entries":      func(l *Log) error { return l.Append(entriesOf(11, 12, 3, 300), hard(3, 0, 10)) },
		"many entries": func(l *Log) error { return l.Append(entriesOf(11, 40, 3, 300), hard(3, 0, 40)) },
	} {
		for _, through := range []ident.Index{6, 8, 10, 11, 12, 30} {
			fs := vfs.NewCrashableMem()
			l := newLog(t, fs, smallLog)
			must(t, l.Append(entriesOf(1, 10, 1, 300), hard(1, 0, 5)))
			must(t, l.Sync())
			must(t, l.Append(entriesOf(6, 9, 2, 300), nil))
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			l = openAsBefore(t, fs)
			must(t, more(l))
			must(t, l.Close())
			l = open(t, fs, ident.Position{}, smallLog)
			if through > l.LastIndex() {
				must(t, l.Close())
				continue
			}
			want := all(t, l)[through:]
			must(t, l.Truncate(through))
			sameEntries(t, all(t, l), want)
			at := ident.Position{Index: through}
			var err error
			at.Term, err = l.Term(through)
			must(t, err)
			must(t, l.Close())
			for range 2 { // Open may remove what it takes for leftovers of a Truncate
				l, err = Open(fs, testDir, testID, Witness{Applied: at}, smallLog)
				if err != nil {
					t.Fatal(fmt.Errorf("%s, cut through %d: %w", name, through, err))
				}
				rest, err := l.Entries(through+1, l.LastIndex()+1, 1<<40)
				must(t, err)
				sameEntries(t, rest, want)
				must(t, l.Close())
			}
		}
	}
}

// TestRandomCuts replaces, loses and truncates entries at random, and checks the remaining ones.
func TestRandomCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("it has one goroutine")
	}
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		fs := vfs.NewCrashableMem()
		l := newLog(t, fs, smallLog)
		term, commit, cut := uint64(1), uint64(0), ident.Position{}
		for range 25 {
			last := uint64(l.LastIndex())
			switch r.IntN(5) {
			case 0, 1: // append
				n := uint64(1 + r.IntN(12))
				must(t, l.Append(entriesOf(last+1, last+n, term, 300), hard(term, 0, commit)))
			case 2: // replace
				if last > commit {
					from := commit + 1 + r.Uint64N(last-commit)
					term++
					must(t, l.Append(entriesOf(from, from+uint64(r.IntN(10)), term, 300), hard(term, 0, commit)))
				}
			case 3: // sync, commit, truncate
				must(t, l.Sync())
				if last > commit {
					commit += r.Uint64N(last - commit + 1)
				}
				must(t, l.Append(nil, hard(term, 0, commit)))
				must(t, l.Sync())
				if commit > uint64(cut.Index) {
					i := ident.Index(uint64(cut.Index) + 1 + r.Uint64N(commit-uint64(cut.Index)))
					tm, err := l.Term(i)
					must(t, err)
					cut = ident.Position{Index: i, Term: tm}
					l.mu.Lock()
					first := l.firstAfter(i)
					segs := l.mu.segments
					l.mu.Unlock()
					if first > 0 && r.IntN(3) == 0 { // crash during Truncate
						k := 1 + r.IntN(first)
						must(t, l.Close())
						for _, x := range segs[:k] {
							must(t, fs.Remove(x.path))
						}
						l, err = Open(fs, testDir, testID, Witness{Applied: cut}, smallLog)
						if err != nil {
							t.Fatalf("seed %d: interrupted cut: %v", seed, err)
						}
					} else {
						must(t, l.Truncate(i))
					}
				}
			case 4:
				crash := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: r.IntN(101), RNG: r})
				fs = crash
				var err error
				l, err = Open(fs, testDir, testID, Witness{Applied: cut}, smallLog)
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				if hs := l.HardState(); hs != nil {
					commit = max(hs.GetCommit(), uint64(cut.Index))
					term = max(term, hs.GetTerm())
				}
				term++
			}
			if l.FirstIndex() <= l.LastIndex() {
				l.Evict(l.LastIndex())
				if _, err := l.Entries(max(l.FirstIndex(), cut.Index+1), l.LastIndex()+1, 1<<40); err != nil && cut.Index < l.LastIndex() {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
		}
	}
}
