package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// matrixCommand runs real client libraries through every fault, on Holdfast and on etcd at the same time. It prints each
// cell in which Holdfast does worse. A cell is one kind of harm to one client in one scene.
const matrixCommand = "matrix"

// apiserverScenes are the scenes with kube-apiserver, which takes long to start.
var apiserverScenes = []string{"follower-cut 2.5s", "follower-cut flapping", "leader-log 2.5s"}

// A matrix has the settings of that command.
type matrix struct {
	settings
	systems []system
	verbose bool
}

func runMatrix(args []string) error {
	var m matrix
	flags := flag.NewFlagSet("bench "+matrixCommand, flag.ExitOnError)
	pattern := flags.String("scenes", "", `a regular expression on names such as "follower-cut 2.5s": a row fault-*, and 0.5s, 2.5s, 15s or flapping`)
	parallel := flags.Int("parallel", 2, "how many scenes run at the same time")
	flags.IntVar(&m.repeats, "repeats", 3, "how often a scene runs if its fault is random, or if its first run has a worse cell")
	flags.StringVar(&m.binary, "holdfast", os.Getenv("HOLDFAST_BINARY"), "the holdfast program (default: built from the module around this one)")
	flags.StringVar(&m.dir, "logs", "", "a directory in which the logs of all runs are kept")
	flags.BoolVar(&m.verbose, "v", false, "print every cell with any harm")
	_ = flags.Parse(args) // it exits after an error
	scenes, err := chooseScenes(*pattern)
	if err != nil {
		return err
	}
	if flags.NArg() > 0 || m.repeats < 1 || *parallel < 1 {
		return errors.New("there are no arguments besides flags, and -repeats and -parallel must be positive")
	}
	if m.dir == "" {
		if m.dir, err = os.MkdirTemp("", "holdfast-matrix-"); err != nil {
			return err
		}
		defer os.RemoveAll(m.dir)
	}
	if m.dir, err = filepath.Abs(m.dir); err != nil {
		return err
	}
	if m.systems, err = bothSystems(m.settings, m.dir); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var running errgroup.Group
	var failed atomic.Int64
	running.SetLimit(*parallel)
	for _, s := range scenes {
		running.Go(func() error {
			if ctx.Err() == nil && !m.judge(ctx, s) {
				failed.Add(1)
			}
			return ctx.Err()
		})
	}
	if err := running.Wait(); err != nil || failed.Load() == 0 {
		return err
	}
	return fmt.Errorf("%d of %d scenes have a worse cell or did not run", failed.Load(), len(scenes))
}

// chooseScenes returns the scenes whose names match a regular expression.
func chooseScenes(pattern string) (scenes []scene, err error) {
	wanted, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("-scenes: %w", err)
	}
	for _, f := range faults() {
		for _, c := range courses {
			s := scene{fault: f, course: c, aftermath: (matrixTTL + 2) * time.Second, patience: 10 * time.Second}
			if s.apiserver = slices.Contains(apiserverScenes, s.String()); wanted.MatchString(s.String()) {
				scenes = append(scenes, s)
			}
		}
	}
	if len(scenes) == 0 {
		return nil, fmt.Errorf("no scene matches %q", pattern)
	}
	return scenes, nil
}

// judge runs a scene, prints its result, and reports whether no cell is worse.
func (m *matrix) judge(ctx context.Context, s scene) bool {
	var runs [2][]map[string]harm
	var lines string
	var worse int
	for n := range m.repeats {
		var both errgroup.Group
		for i := range runs {
			both.Go(func() error {
				result, err := m.runOn(ctx, s, m.systems[i])
				runs[i] = append(runs[i], result)
				return err
			})
		}
		if err := both.Wait(); err != nil {
			fmt.Printf("%s: did not run: %v\n", s, err)
			return false
		}
		if lines, worse = compareRuns(runs, m.verbose); n == 0 && worse == 0 && !strings.Contains(s.fault.name, "loss") {
			break
		}
	}
	fmt.Printf("%s: %d worse\n%s", s, worse, lines)
	return worse == 0
}

// runOn runs a scene on one system, in a new directory.
func (m *matrix) runOn(ctx context.Context, s scene, on system) (map[string]harm, error) {
	dir, err := os.MkdirTemp(m.dir, fmt.Sprintf("%s-%s-%s-", s.fault.name, s.course.name, on.name))
	if err != nil {
		return nil, err
	}
	holdfast := m.systems[0].command(place{})[0]
	result, err := s.run(ctx, &trial{dir: dir, system: on, scale: scale{Preload: 2000}}, holdfast)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", on.name, err)
	}
	return result, nil
}

// compareRuns takes the runs of Holdfast and of etcd. It returns a line for each worse cell, or for all with any harm.
func compareRuns(runs [2][]map[string]harm, all bool) (lines string, worse int) {
	for _, client := range slices.Sorted(maps.Keys(runs[0][0])) {
		for kind, name := range harmNames {
			var ours, theirs []int
			for n := range runs[0] {
				ours, theirs = append(ours, runs[0][n][client][kind]), append(theirs, runs[1][n][client][kind])
			}
			verdict := ""
			if isWorse(kind, ours, theirs) {
				verdict, worse = "WORSE", worse+1
			}
			if verdict != "" || all && slices.Max(ours)+slices.Max(theirs) > 0 {
				lines += fmt.Sprintf("  %-5s  %-23s  %s: holdfast %v, etcd %v\n", verdict, client, name, ours, theirs)
			}
		}
	}
	return lines, worse
}

// isWorse reports whether Holdfast's median run has more harm than etcd's worst. Once calls fail with etcd too, their
// number depends on the moment of an election, so those of one more second count as scatter.
func isWorse(kind int, ours, theirs []int) bool {
	limit := slices.Max(theirs)
	if kind == failedCalls && limit > 0 {
		limit += int(time.Second / callInterval)
	}
	return slices.Sorted(slices.Values(ours))[len(ours)/2] > limit
}
