package record

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

func deleteRangeNow(r *Record, revision int, prefix string, keys int64) {
	d := machine.Deletion{Deleted: mvcc.Deleted{Keys: keys, Prefix: []byte(prefix)},
		Revision: ident.Revision(revision), Wall: time.Now().UnixNano()}
	r.Calls.AddDeletion(d)
	r.ReportRangeDeletion(d, "DeleteRange", "a client")
}

func linesOf(events []*recorded) []*recorded { return slices.DeleteFunc(events, (*recorded).GetMerged) }

// A job is one line at any pace. It does not hide an accident of the same caller.
func TestRegularRangeDeletions(t *testing.T) {
	for _, every := range []time.Duration{20 * time.Second, 5 * time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			r := start(disk(t))
			defer r.Close(nil)
			for i := range 100 {
				if deleteRangeNow(r, 2*i+2, fmt.Sprint("/builds/", i, "/"), 30); i == 90 {
					deleteRangeNow(r, 2*i+3, "/builds/config/k", 20)
				}
				pass(r, every, 0)
			}
			for _, lines := range [][]*recorded{linesOf(storyOf(t, r)), Notable(storyOf(t, r))} {
				text := fmt.Sprint(lines)
				if len(lines) != 2 || !strings.Contains(text, "times before") ||
					!strings.Contains(text, "--at=182 --written=183 --prefix /builds/config/") {
					t.Errorf("every %v: %v", every, lines)
				}
			}
		})
	}
}

// A burst keeps its line only if the recorded calls do not explain it. Each call of a script has its command.
func TestRangeDeletionsInABurst(t *testing.T) {
	for singleKeys, want := range map[int64]int{1: 5, 600: 6} {
		synctest.Test(t, func(t *testing.T) {
			r := start(disk(t))
			defer r.Close(nil)
			pass(r, Interval, 0)
			for i := range 5 {
				deleteRangeNow(r, i+2, fmt.Sprint("/app/", i, "/"), 2000)
				time.Sleep(time.Second)
			}
			deleteNow(r, 9, "/app/x", singleKeys)
			pass(r, Interval, 0)
			if lines := linesOf(storyOf(t, r)); len(lines) != want || strings.Count(told(t, r), "undelete") != 5 {
				t.Errorf("with %d more keys: %v", singleKeys, lines)
			}
		})
	}
}

// Neither a job nor many small calls hide a large deletion.
func TestLargeDeletionKeepsItsLine(t *testing.T) {
	for name, prefixOf := range map[string]func(int) string{
		"one job":   func(i int) string { return fmt.Sprint("/app/", i, "/") },
		"many jobs": func(i int) string { return "/" + strings.Repeat("a", i+1) + "/" },
	} {
		synctest.Test(t, func(t *testing.T) {
			r := start(disk(t))
			defer r.Close(nil)
			for i := range 70 {
				keys := int64(20)
				if i == 2 || i == 65 {
					keys = 5000
				}
				deleteRangeNow(r, i+2, prefixOf(i), keys)
				pass(r, 2*Interval, 0)
			}
			deleteRangeNow(r, 100, "/smaller/", 300)
			deleteNow(r, 101, "/burst/", 5000)
			pass(r, Interval, 0)
			lines := fmt.Sprint(linesOf(storyOf(t, r)))
			if strings.Count(lines, "5000 keys") != 3 || !strings.Contains(lines, "300 keys") {
				t.Errorf("%s: %s", name, lines)
			}
		})
	}
}
