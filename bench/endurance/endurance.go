// Package endurance runs three members under a load that never pauses, with faults and a rolling restart. It finds what
// a short run on a new store cannot. This build must keep these rules:
//
//	E1  Each member has exactly the acknowledged writes. No watch misses one, no mutex has two holders, and a lease
//	    that is kept alive stays.
//	E2  No store exceeds twice the retained data plus 256 MiB, as docs/operations/disk-space.md promises.
//	E3  Memory, descriptors and the CPU time of a request do not keep rising.
//	E4  It is not clearly worse than a release, if one runs too.
//	E5  It carries at least half of the load. Otherwise the other rules would say little.
//
// A rising CPU time and a violation of E4 count only if a second run has them too (gate.Confirm).
package endurance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/bench/gate"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/seed"
)

// Command is the first argument of bench that starts an endurance run.
const Command = "endurance"

// endurance has the flags of the command.
type endurance struct {
	lasting          time.Duration
	megabytes        float64 // written in a second
	seed             uint64
	binary, previous string
	etcd             bool
	dir, chart       string
}

// Run runs the command with its flags.
func Run(args []string) error {
	usualSeed, err := seed.Value()
	if err != nil {
		return err
	}
	var e endurance
	flags := flag.NewFlagSet("bench "+Command, flag.ExitOnError)
	flags.DurationVar(&e.lasting, "lasting", 30*time.Minute, "how long each system runs")
	flags.Float64Var(&e.megabytes, "megabytes", 8, "how many MB are written in a second, from 0.1 to 30")
	flags.Uint64Var(&e.seed, "seed", usualSeed, "chooses the faults and the keys; HOLDFAST_SEED changes the default")
	flags.StringVar(&e.binary, "holdfast", os.Getenv("HOLDFAST_BINARY"),
		"the holdfast program (default: built from the module around this one)")
	flags.StringVar(&e.previous, "previous", "", "the program of an earlier release, which then runs too")
	flags.BoolVar(&e.etcd, "etcd", false, "run etcd too")
	flags.StringVar(&e.dir, "dir", os.TempDir(), "where the data goes; after a failure, the members' logs stay there")
	flags.StringVar(&e.chart, "chart", "", "draw disk and memory over time into this SVG file")
	_ = flags.Parse(args) // it exits after an error
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("there are no arguments besides flags, but %q was given", flags.Args())
	case e.lasting < 5*time.Second:
		return errors.New("-lasting must be at least 5s")
	case !(e.megabytes >= 0.1 && e.megabytes <= 30):
		return errors.New("-megabytes must be from 0.1 to 30")
	}
	// These are needed only after the first run, which is too late for an error.
	for _, path := range []string{filepath.Dir(e.chart), e.previous} {
		if _, err := os.Stat(path); path != "" && err != nil {
			return err
		}
	}
	if e.dir, err = os.MkdirTemp(e.dir, "holdfast-endurance-"); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := e.compare(ctx); err != nil {
		return fmt.Errorf("%w\nThe seed was %d. The logs are in %s", err, e.seed, e.dir)
	}
	return os.RemoveAll(e.dir)
}

// compare runs the systems one after the other, and reports all. It judges only this build, which is the first.
func (e endurance) compare(ctx context.Context) error {
	ours, err := systems.Holdfast("holdfast", e.binary)
	if err != nil {
		return err
	}
	compared := []systems.System{ours}
	if e.previous != "" {
		previous, err := systems.Holdfast("previous", e.previous)
		if err != nil {
			return err
		}
		compared = append(compared, previous)
	}
	if e.etcd {
		other, err := systems.Etcd("etcd")
		if err != nil {
			return err
		}
		compared = append(compared, other)
	}
	findings, err := gate.Confirm(func(again bool) ([]string, error) {
		if again && e.etcd { // its figures decide nothing
			compared = compared[:len(compared)-1]
		}
		return e.compareOnce(ctx, compared, again)
	})
	if len(findings) > 0 {
		return fmt.Errorf("in %d runs: %s", gate.Pairs, strings.Join(findings, "; "))
	}
	return err
}

// compareOnce runs each system. It returns the findings that need a second run, and any other violation as an error.
func (e endurance) compareOnce(ctx context.Context, compared []systems.System, reversed bool) ([]string, error) {
	var err error
	if e.dir, err = os.MkdirTemp(e.dir, "run-"); err != nil {
		return nil, err
	}
	order := slices.All(compared)
	if reversed {
		order = slices.Backward(compared)
	}
	runs := make([]*enduranceRun, len(compared))
	for i, s := range order {
		runs[i] = &enduranceRun{system: s.Name, lasting: e.lasting, megabytes: e.megabytes}
		if runs[i].err = e.run(ctx, s, runs[i]); ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	err = errors.Join(writeEnduranceTable(os.Stdout, runs), runs[0].judge())
	var release *enduranceRun
	if e.previous != "" {
		if release = runs[1]; release.err != nil {
			err = errors.Join(err, errors.New("the release has not finished its run, so nothing was compared"))
		}
	}
	if e.chart != "" && !reversed {
		err = errors.Join(err, os.WriteFile(e.chart, enduranceChart(runs), 0o644))
	}
	return runs[0].findings(release), err
}

// run runs one system, and adds the readings to r. It ends at the first violation of E1.
func (e endurance) run(ctx context.Context, s systems.System, r *enduranceRun) error {
	d, err := deploy(ctx, s, filepath.Join(e.dir, s.Name))
	if err != nil {
		return err
	}
	defer d.close()
	l, err := newEnduranceLoad(ctx, d, e.megabytes, e.seed)
	if err != nil {
		return err
	}
	defer l.client.Close()

	r.began = time.Now()
	group, running := errgroup.WithContext(ctx)
	running, finish := context.WithCancel(running)
	defer finish()
	l.start(running, group)
	group.Go(func() error { return r.observe(running, d, l) })
	group.Go(func() error {
		if err := d.operate(running, r, rand.New(rand.NewPCG(e.seed, 0))); err != nil {
			return err
		}
		finish()
		return nil
	})
	if err := group.Wait(); err != nil {
		return err
	}
	return l.verify(ctx)
}

// waitFor waits for a time, or returns the error of ctx.
func waitFor(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// atIntervals calls do until it fails or ctx ends. A slow call delays the next one, which is not made up for.
func atIntervals(ctx context.Context, interval time.Duration, do func() error) error {
	for due := time.Now(); waitFor(ctx, time.Until(due)) == nil; {
		due = time.Now().Add(interval)
		if err := do(); err != nil {
			return err
		}
	}
	return nil
}

// errViolation marks a response that contradicts E1. Other errors of requests are expected during faults.
var errViolation = errors.New("violation")

// persist repeats do until it succeeds or finds a violation. It gives up after two minutes, which no fault lasts.
func persist(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := do(attempt)
		cancel()
		if err == nil || errors.Is(err, errViolation) || waitFor(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}
