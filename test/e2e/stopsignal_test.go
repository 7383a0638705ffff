package e2e

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/testkit/servertest"
)

// Two signals within milliseconds are one request, and a later one ends the process at once. Neither is a crash.
func TestSecondSignalIntegration(t *testing.T) {
	for _, c := range []struct {
		apart time.Duration
		delay string
		clean bool
	}{{5 * time.Millisecond, "1s", true}, {time.Second, "30s", false}} {
		s := servertest.Start(t, "--shutdown-delay="+c.delay)
		pid := s.Pid()
		second := time.AfterFunc(c.apart, func() { _ = syscall.Kill(pid, syscall.SIGTERM) })
		if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if err := s.Wait(waitTimeout); second.Stop() || (err == nil) != c.clean {
			t.Fatalf("with signals %v apart, it ended with %v", c.apart, err)
		}
		if r := run(t, "events", "--data-dir="+s.DataDir()); !strings.HasSuffix(r.Stdout, " was stopped\n") {
			t.Errorf("with signals %v apart, the events are %+v", c.apart, r)
		}
	}
}
