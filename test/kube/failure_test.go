package kube

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/testkit/launch"
)

// commandLimit is above the longest time limit that a test passes to a command.
const commandLimit = 3 * time.Minute

// limitedCommand returns a command that prints its stacks and ends if it takes longer than commandLimit.
func limitedCommand(t *testing.T, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), commandLimit)
	t.Cleanup(cancel)
	c := exec.CommandContext(ctx, program, args...)
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGQUIT) }
	c.WaitDelay = 10 * time.Second
	launch.Tie(c)
	return c
}

var (
	// crashLine matches the first line of a crash, or of an entry of the log that stops a server.
	crashLine = regexp.MustCompile(`(?m)^(?:panic: |fatal error: |SIG\w+: |\{"level":"(?:panic|fatal)").*`)
	// warningLine matches a warning or an error in the log, and captures it from its message on.
	warningLine = regexp.MustCompile(`(?m)^\{"level":"(?:warn|error)".*?"msg":(.*)`)
	// lockWaiter matches the stack of a goroutine that waits for a mutex, and captures where it has asked for it.
	lockWaiter = regexp.MustCompile(`(?m)^goroutine .*\[sync\.\w*Mutex.*\n(?:.+\n)*?` +
		`(?:holdfast|go\.etcd\.io)/.*\n\t\S*/(\w+/\w+\.go:\d+)`)
)

// endAndDescribe ends the server after a failure, and says what state it was in. The first line has the likely
// cause, because the summary of a run shows no more.
func (s *server) endAndDescribe() string {
	ran := s.member.Running()
	log := s.member.Log()
	ended := s.member.End(syscall.SIGQUIT) // which adds the stacks to the log
	state := fmt.Sprintf("had ended (%v) %s", ended, crashLine.FindString(log))
	if ran {
		var places []string
		for _, waiter := range lockWaiter.FindAllStringSubmatch(s.member.Log(), -1) {
			places = append(places, waiter[1])
		}
		slices.Sort(places)
		state = fmt.Sprintf("still ran; waits for locks: %v", slices.Compact(places))
	}
	warning := "none"
	for _, line := range warningLine.FindAllStringSubmatch(log, -1) {
		if !strings.HasPrefix(line[1], `"request stats"`) { // a slow request is only an effect
			warning = line[1]
		}
	}
	excerpt := log[max(0, len(log)-4096):]
	if crash := crashLine.FindStringIndex(log); crash != nil {
		excerpt = log[crash[0]:min(len(log), crash[0]+4096)]
	}
	return fmt.Sprintf("%s %s; last warning: %s\nfrom its log:\n%s", s.member, state, warning, excerpt)
}

// The last reads end, and the report names the cause, if the server has crashed.
func TestCrashIsReported(t *testing.T) {
	s := startServer(t)
	a := must(NewApiserver("1.37", Release137, s.endpoint, resources, &Ledger{}))
	defer a.Close()
	_ = s.member.End(syscall.SIGABRT) // its exit status is in the report
	if err := lastReads(t.Context(), a.served["pods"].cache, 100*time.Millisecond); err == nil {
		t.Error("the last reads have succeeded without a server")
	}
	line, _, _ := strings.Cut(s.endAndDescribe(), "\n")
	if !strings.Contains(line, "had ended (exit status 2) SIGABRT") {
		t.Errorf("the report begins with %q", line)
	}
}
