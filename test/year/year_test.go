package year

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

var (
	stepList  = flag.String("steps", "", "the steps of one walk, with commas between them")
	minutes   = flag.Int("minutes", 0, "walk through the pairs of procedures for so long")
	recordDir = flag.String("record", "", "a directory that remembers the pairs that have passed")
	clusters  = flag.Int("clusters", 4, "how many clusters run side by side")
	leftOut   = flag.String("without", "", "procedures that the walks leave out, with commas between them")
	inside    = flag.String("inside", "", "the test sets this for a walk in namespaces: the directory of its machines")
	until     = flag.Int64("until", 0, "the test sets this: the Unix time after which a walk begins no step")
)

// longestWalk is the number of steps after which a new cluster is installed. It keeps replays short.
const longestWalk = 30

// TestYear: the manual's procedures work in any order (Y1 to Y6).
func TestYear(t *testing.T) {
	if *leftOut != "" {
		all := procedures
		defer func() { procedures = all }()
		procedures = slices.DeleteFunc(slices.Clone(all), func(p *procedure) bool {
			return slices.Contains(strings.Split(*leftOut, ","), p.name)
		})
	}
	switch {
	case *inside != "":
		walkInside(t)
	case *stepList != "":
		startWalk(t, seed.Of(t), "-steps="+*stepList)
	case *minutes > 0:
		walkThroughPairs(t)
	default:
		t.Skip("by design: the suites year and year-pairs give it -steps or -minutes")
	}
}

// walkThroughPairs starts walks until the time is up, or the last missing pair has passed. With a record that is
// complete from the beginning, walks choose among all pairs. A cluster whose walk fails is not replaced.
func walkThroughPairs(t *testing.T) {
	r := record{*recordDir, readManual(t)}
	if r.dir == "" || len(r.missing()) == 0 {
		r.dir = t.TempDir()
	}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(time.Duration(*minutes) * time.Minute)
	flags := []string{"-record=" + r.dir, "-without=" + *leftOut, fmt.Sprint("-until=", end.Unix())}
	var group sync.WaitGroup
	for i := range *clusters {
		group.Go(func() {
			t.Run(fmt.Sprint("cluster-", i), func(t *testing.T) {
				for time.Now().Before(end) && len(r.missing()) > 0 {
					startWalk(t, seed.Rand(t).Uint64(), flags...)
				}
			})
		})
	}
	group.Wait()
	missing := slices.Collect(maps.Keys(r.missing()))
	t.Logf("%d of %d pairs have not passed yet, such as %v", len(missing), len(allPairs()),
		missing[:min(10, len(missing))])
}

// startWalk runs this test again in namespaces of its own, whose processes all end with it.
func startWalk(t *testing.T, walkSeed uint64, flags ...string) {
	if os.Geteuid() != 0 {
		t.Skip("it needs root, for the service's user")
	}
	// The service's user must be able to enter the directory, which t.TempDir does not allow.
	top, err := os.MkdirTemp("", "year-")
	if err != nil {
		t.Fatal(err)
	}
	// The shell is the first process, and collects those that have lost their parent. All inherit its timer slack, which
	// a member with one processor does not set by itself. Without it, idle members take most of the CPU time.
	const first = `echo 5000000 > /proc/self/timerslack_ns; "$@"; exit $?`
	walk := exec.Command("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
		"bash", "-c", first, "bash", os.Args[0], "-test.run=^TestYear$", "-test.timeout=0", "-inside="+top)
	walk.Args = append(walk.Args, flags...)
	walk.Env = append(os.Environ(), fmt.Sprint("HOLDFAST_SEED=", walkSeed), "HOLDFAST_BINARY="+servertest.Binary(t),
		"GOMAXPROCS=1", "LAST_RELEASE="+lastRelease(t))
	servertest.Tie(walk)
	output, err := walk.CombinedOutput()
	if err != nil {
		t.Fatalf("%v; %s has the transcript and the members' logs:\n%s", err, top, output)
	}
	t.Log(strings.TrimSuffix(string(output), "\nPASS\n"))
	if err := os.RemoveAll(top); err != nil {
		t.Fatal(err)
	}
}

func lastRelease(t *testing.T) string {
	server, err := launch.LastRelease()
	if err != nil {
		t.Fatal(err)
	}
	return server.Binary
}

// walkInside takes the steps of -steps, or those that lead to the missing pairs of -record.
func walkInside(t *testing.T) {
	walkSeed, r := seed.Of(t), record{*recordDir, readManual(t)}
	var given, taken []step
	next := func(at position) (step, bool) {
		if len(taken) == longestWalk || time.Now().Unix() > *until {
			return step{}, false
		}
		return plan(at, r.missing(), seed.Rand(t))
	}
	if *stepList != "" {
		var err error
		if given, err = parseSteps(*stepList); err != nil {
			t.Fatal(err)
		}
		next = func(position) (step, bool) { return given[len(taken)%len(given)], len(taken) < len(given) }
	}
	defer func() {
		if t.Failed() {
			t.Logf("To replay it:\nHOLDFAST_SEED=%d go test -v ./test/year -timeout=0 -steps=%s", walkSeed, list(taken))
		}
	}()

	var w *walk
	began, at := time.Now(), position{shape: installed}
	for s, ok := next(at); ok; s, ok = next(at) {
		taken = append(taken, s)
		if w == nil {
			w = install(t, r.manual, s.name == "upgrade")
		}
		// A step's choices depend only on the seed and on its place, so that the list of steps replays them.
		w.take(s, rand.New(rand.NewPCG(walkSeed, uint64(len(taken)))))
		if at.last != nil && r.dir != "" {
			w.must(r.add(pair{at.last, s.procedure}))
		}
		at = position{w.shape, s.procedure}
	}
	fmt.Printf("%d steps in %s: %s\n", len(taken), time.Since(began).Round(time.Second), list(taken))
}

// list returns steps as -steps takes them.
func list(steps []step) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(steps), "[]"), " ", ",")
}
