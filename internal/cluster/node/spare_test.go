package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A cut of the log can leave an old segment for reuse. If it does, a failure to create a new
// segment no longer counts as a lack of space.
func TestSpareLeftByACut(t *testing.T) {
	defer leaks(t)
	fs := vfs.NewMem()
	r := start(t, fs, nil)
	defer func() {
		if err := r.stop(); err != nil {
			t.Error(err)
		}
	}()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(30 * time.Second)
	wait := func(what string, is func() bool) {
		t.Helper()
		for !is() {
			select {
			case <-tick.C:
			case <-deadline:
				t.Fatal(what)
			}
		}
	}
	// When the writer has a spare segment, the preparer creates no other. So the failure below
	// stands for an earlier attempt.
	wait("the writer never got its spare", func() bool {
		names, err := fs.List("log")
		return err == nil && slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".spare") })
	})
	r.Space.setSpareError(errors.New("no room"))
	if !r.Space.Verdict().RefusesGrowth {
		t.Fatal("a failure was told, and there is room")
	}
	wait("there is a spare, and still no room", func() bool {
		return r.Space.spareError.Load() == nil
	})
}
