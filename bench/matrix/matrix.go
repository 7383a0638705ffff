// Package matrix runs real client libraries through every fault, on Holdfast, etcd and an earlier release at the same
// time. It prints each cell in which Holdfast does worse, and fails for those that package gate does not excuse.
package matrix

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"

	"holdfast/bench/systems"
)

// Command is the first argument of bench that runs the matrix.
const Command = "matrix"

// apiserverScenes are the scenes with kube-apiserver, which takes long to start.
var apiserverScenes = []string{"follower-cut 2.5s", "follower-cut flapping", "leader-log 2.5s"}

// A matrix has the settings of that command.
type matrix struct {
	dir      string
	repeats  int
	compared []systems.System
	verbose  bool
}

// Run runs the command with its flags.
func Run(args []string) error {
	var m matrix
	flags := flag.NewFlagSet("bench "+Command, flag.ExitOnError)
	pattern := flags.String("scenes", "", `a regular expression on names such as "follower-cut 2.5s"; see -list`)
	list := flags.Bool("list", false, "print the names of the scenes, and run none")
	release := flags.String("release", "",
		"the holdfast program of an earlier release; failed calls and lost leases that it has as often do not count")
	parallel := flags.Int("parallel", 2, "how many scenes run at the same time")
	flags.IntVar(&m.repeats, "repeats", 9, "how often a scene runs at most; it runs again while it has a worse cell")
	binary := flags.String("holdfast", os.Getenv("HOLDFAST_BINARY"),
		"the holdfast program (default: built from the module around this one)")
	flags.StringVar(&m.dir, "logs", "", "a directory in which the logs of all runs are kept")
	flags.BoolVar(&m.verbose, "v", false, "print every cell with any harm")
	_ = flags.Parse(args) // it exits after an error
	scenes, err := chooseScenes(*pattern)
	if err != nil {
		return err
	}
	if *list {
		for _, s := range scenes {
			fmt.Println(s)
		}
		return nil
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
	ours, err := systems.Holdfast("holdfast", *binary)
	if err != nil {
		return err
	}
	other, err := systems.Etcd("etcd")
	if err != nil {
		return err
	}
	m.compared = []systems.System{ours, other}
	if *release != "" {
		earlier, err := systems.Holdfast("release", *release)
		if err != nil {
			return err
		}
		m.compared = append(m.compared, earlier)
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
	scenes = slices.DeleteFunc(allScenes(), func(s scene) bool { return !wanted.MatchString(s.String()) })
	if len(scenes) == 0 {
		return nil, fmt.Errorf("no scene matches %q", pattern)
	}
	return scenes, nil
}

// judge runs a scene, prints its result, and reports whether no cell is worse.
func (m *matrix) judge(ctx context.Context, s scene) bool {
	runs := make([][]map[string]harm, len(m.compared))
	var lines string
	var worse int
	for range m.repeats {
		var compared errgroup.Group
		for i := range runs {
			compared.Go(func() error {
				result, err := m.runOn(ctx, s, m.compared[i])
				runs[i] = append(runs[i], result)
				return err
			})
		}
		if err := compared.Wait(); err != nil {
			fmt.Printf("%s: did not run: %v\n", s, err)
			return false
		}
		if lines, worse = m.compareRuns(runs); worse == 0 {
			break
		}
	}
	fmt.Printf("%s: %d worse\n%s", s, worse, lines)
	return worse == 0
}

// runOn runs a scene on one system, in a new directory.
func (m *matrix) runOn(ctx context.Context, s scene, on systems.System) (map[string]harm, error) {
	dir, err := os.MkdirTemp(m.dir, strings.ReplaceAll(s.String(), " ", "-")+"-"+on.Name+"-")
	if err != nil {
		return nil, err
	}
	if s.workload == withPassword { // clientv3 logs in for each stream
		on = on.WithVariable(systems.BcryptCostVariable, "4")
	}
	result, err := s.run(ctx, on.Server, dir, m.compared[0].Binary)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", on.Name, err)
	}
	return result, nil
}
