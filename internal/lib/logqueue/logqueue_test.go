package logqueue

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// output takes lines once open is closed, unless err is set.
type output struct {
	open chan struct{}
	sync.Mutex
	err   error
	lines []string
}

func (o *output) Write(b []byte) (int, error) {
	<-o.open
	o.Lock()
	defer o.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	o.lines = append(o.lines, string(b))
	return len(b), nil
}

func newQueue(w io.Writer) *Queue {
	return New(w, zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()))
}

// An output that takes nothing delays no writer, and an exit by a second. Each line arrives in order or is counted.
func TestStalledOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, before := &output{open: make(chan struct{})}, Dropped()
		q, other := newQueue(o), newQueue(&output{open: o.open})
		const size, fit, extra = 1 << 10, maxBytes >> 10, 100
		line := make([]byte, 0, size) // reused, as zap does
		for i := range fit + extra {
			_, _ = q.Write(fmt.Appendf(line, "%*d", size, i))
		}
		_, _ = other.Write([]byte("a line"))
		began := time.Now()
		if q.Sync() == nil || other.Sync() == nil || time.Since(began) != syncWait {
			t.Errorf("two stalled outputs delay the exit by %v, or seem to have everything", time.Since(began))
		}
		close(o.open)
		synctest.Wait()
		if len(o.lines) != fit+1 || !strings.Contains(o.lines[fit], fmt.Sprintf(`"lines":%d}`, extra)) || Dropped()-before != extra {
			t.Fatalf("%d lines arrived and %d were dropped; the last is %q", len(o.lines), Dropped()-before, o.lines[len(o.lines)-1])
		}
		for i, got := range o.lines[:fit] {
			if strings.TrimSpace(got) != fmt.Sprint(i) {
				t.Fatalf("line %d is %q", i, strings.TrimSpace(got))
			}
		}
	})
}

// Lines that a full disk refuses are reported once it has room again.
func TestFailingOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &output{open: make(chan struct{}), err: syscall.ENOSPC}
		close(o.open)
		q := newQueue(o)
		for _, line := range []string{"lost", "lost", "kept", "kept too"} {
			if line == "kept" {
				o.err = nil
			}
			_, _ = q.Write([]byte(line))
			if err := q.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		if len(o.lines) != 3 || o.lines[0] != "kept" || !strings.Contains(o.lines[1], `"lines":2}`) {
			t.Errorf("the log has %q", o.lines)
		}
	})
}
