package sim

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
	"holdfast/internal/testkit/sim/check"
)

var (
	seedFlag   = flag.Uint64("seed", 0, "TestSeed: the seed to run")
	eventsFlag = flag.String("events", "", "TestSeed: write everything that happens to this file, and beside it what the members log and what happens in the second run")
	firstFlag  = flag.Uint64("first", 1, "TestSeeds: the first seed")
	countFlag  = flag.Uint64("seeds", 8, "TestSeeds: how many seeds")
	shardFlag  = flag.String("shard", "", "TestSeeds: this process runs the seeds that are i modulo n, written i/n")
)

// TestMain runs the worlds on one processor. One event happens at a time, so a second processor would
// only look for work, and would change the order of goroutines from run to run.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

// reclaimsOf: one of this many seeds has Options.Reclaims.
const reclaimsOf = 9

// twice: one of this many seeds is run twice, to compare the traces.
const twice = 8

// TestSeed runs one seed twice and reports everything about it. A failure of TestSeeds prints the
// command.
func TestSeed(t *testing.T) {
	if *seedFlag == 0 {
		t.Skip("by design: it runs only the seed that -seed names")
	}
	o, again := Options{}, Options{}
	if *eventsFlag != "" {
		create := func(name string) *os.File {
			f, err := os.Create(name)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = f.Close() })
			return f
		}
		o.Trace, again.Trace = create(*eventsFlag), create(*eventsFlag+".again")
		l := create(*eventsFlag + ".log")
		o.Logger = zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig()), zapcore.AddSync(l), zapcore.DebugLevel))
	}
	first, plan, report := runSeed(t, *seedFlag, o)
	second, _, _ := runSeed(t, *seedFlag, again)
	t.Logf("the plan:\n%s", plan)
	t.Logf("%d events in %v of the world's time, trace %x", first.Events, first.Took, first.Trace)
	t.Logf("counts: %v", first.Counts)
	t.Logf("checkers:\n%s", report)
	if text := verdict(*seedFlag, first, plan, report); text != "" {
		t.Error(text)
	}
	if first.Trace != second.Trace {
		t.Logf("the second run has another trace, %x; -events writes both down", second.Trace)
	}
}

// runSeed runs a seed without garbage collection, so that Go's scheduler makes
// the same decisions each time. For one seed in seven all members are encrypted, and for another every second one is.
func runSeed(t *testing.T, seed uint64, o Options) (Result, string, check.Report) {
	if kind := seed % 7; kind == 1 || kind == 2 {
		ring := crypttest.Keyring(t)
		o.Keys = func(host string) *crypt.Keyring {
			if kind == 2 && host[len(host)-1]%2 == 0 {
				return nil
			}
			return ring
		}
	}
	o.Reclaims = seed%reclaimsOf == 0
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(2 << 30))
	r, plan := Seed(t, seed, o)
	return r, plan, check.Judge(r.History)
}

// verdict returns "" if a run was correct. Otherwise it returns what was wrong and how to repeat
// the run.
func verdict(seed uint64, r Result, plan string, report check.Report) string {
	err := report.Err()
	if err == nil && len(r.Problems) == 0 {
		return ""
	}
	text := fmt.Sprintf("seed %d: go test ./internal/testkit/sim -run 'TestSeed$' -seed=%d -events=events -v\n%s", seed, seed, plan)
	for _, p := range r.Problems {
		text += p + "\n"
	}
	if err != nil {
		text += err.Error()
	}
	return text
}

// TestSeeds runs all checkers of package check over the first seeds. Eight seeds include five
// members, encryption, priorities and a fault that lasts.
func TestSeeds(t *testing.T) {
	if *shardFlag != "" {
		shard(t)
		return
	}
	runSeeds(t, *countFlag)
}

// TestSeedsIntegration runs so many seeds that every event in Wanted must happen at least once.
func TestSeedsIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	counts := runSeeds(t, 240)
	for _, what := range Wanted {
		if counts[what] == 0 {
			t.Errorf("there were no %s", what)
		}
	}
	// A seed does not decide everything (see the package comment), so about one trace in twenty differs, also on a
	// busy machine. If more than one in five differs, a member has a new source of chance, and a failed seed may not
	// fail again.
	same, compared := counts["same traces"], counts["same traces"]+counts["other traces"]
	t.Logf("%d of %d seeds had the same trace twice", same, compared)
	if compared == 0 || same*100 < compared*80 {
		t.Error("fewer than 80 % of the seeds repeat their trace; TestSeed with -events writes both")
	}
}

// TestScriptsIntegration runs the scripted tests with another seed, and the long ones at full length.
func TestScriptsIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	t.Run("archive", TestArchive)
	t.Run("corners", TestCorners)
	t.Run("failover", TestFailover)
	t.Run("follow", TestFollow)
	t.Run("listed", TestListed)
	t.Run("priority", TestLeaderPriority)
	t.Run("reads", TestFollowerReads)
	t.Run("record", TestRecord)
}

// atLength reports whether a scripted test runs within TestScriptsIntegration.
func atLength(t *testing.T) bool { return strings.HasPrefix(t.Name(), "TestScriptsIntegration/") }

// scriptSeed returns the seed of a scripted test. -seed overrides it.
func scriptSeed(t *testing.T) uint64 {
	switch {
	case *seedFlag != 0:
		return *seedFlag
	case atLength(t):
		return 2
	}
	return 1
}

// runSeeds runs a number of seeds, and returns the sums of their counts.
func runSeeds(t *testing.T, count uint64) map[string]int {
	// A world uses one processor, so run several processes.
	processes := runtime.NumCPU()
	var mu sync.Mutex
	counts := map[string]int{}
	var all sync.WaitGroup
	for i := range processes {
		all.Go(func() {
			text, found := child(i, processes, count)
			mu.Lock()
			defer mu.Unlock()
			if text != "" {
				t.Error(text)
			}
			for what, n := range found {
				counts[what] += n
			}
		})
	}
	all.Wait()
	t.Logf("%d seeds from %d: %v", count, *firstFlag, counts)
	return counts
}

// silence is how long a child process may take for one seed.
const silence = 2 * time.Minute

// child runs a part of the seeds in a separate process, and returns the failures and the counts.
func child(i, of int, count uint64) (text string, counts map[string]int) {
	args := []string{"-test.run=^TestSeeds$", "-test.timeout=0", fmt.Sprintf("-shard=%d/%d", i, of), fmt.Sprintf("-first=%d", *firstFlag), fmt.Sprintf("-seeds=%d", count)}
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err.Error(), nil
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return err.Error(), nil
	}
	watchdog := time.AfterFunc(silence, func() { _ = cmd.Process.Signal(syscall.SIGQUIT) })
	seed := "none"
	var lines []string
	scanner := bufio.NewScanner(out)
	scanner.Buffer(nil, 1<<26)
	for scanner.Scan() {
		line := scanner.Text()
		if s, ok := strings.CutPrefix(line, "at seed "); ok {
			watchdog.Reset(silence)
			seed = s
			continue
		}
		if s, ok := strings.CutPrefix(line, "counted "); ok {
			_ = json.Unmarshal([]byte(s), &counts)
			continue
		}
		lines = append(lines, line)
	}
	watchdog.Stop()
	if err := cmd.Wait(); err != nil {
		return fmt.Sprintf("%v at seed %s\n%s", err, seed, strings.Join(lines[:min(len(lines), 400)], "\n")), counts
	}
	return "", counts
}

// shard runs the seeds of a child process.
func shard(t *testing.T) {
	var i, of uint64
	if _, err := fmt.Sscanf(*shardFlag, "%d/%d", &i, &of); err != nil {
		t.Fatal(err)
	}
	counts := map[string]int{}
	for seed := *firstFlag; seed < *firstFlag+*countFlag; seed++ {
		if seed%of != i {
			continue
		}
		fmt.Printf("at seed %d\n", seed)
		r, plan, report := runSeed(t, seed, Options{})
		for what, n := range r.Counts {
			counts[what] += n
		}
		if text := verdict(seed, r, plan, report); text != "" {
			t.Error(text)
		}
		if seed/of%twice == 0 {
			again, planAgain, _ := runSeed(t, seed, Options{})
			if planAgain != plan {
				t.Errorf("seed %d has two plans:\n%s\n%s", seed, plan, planAgain)
			}
			if again.Trace == r.Trace {
				counts["same traces"]++
			} else {
				counts["other traces"]++
			}
		}
	}
	data, err := json.Marshal(counts)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("counted %s\n", data)
}
