// Command commands measures each command that reads or writes keys or files, and the requests of the console's pages.
//
//	B1  Each input runs at two sizes a factor of ten apart, each time at a new member.
//	B2  A row counts only if its output shows that it has done its job. Otherwise the run fails.
//	B3  A row that etcdctl or etcdutl has also runs with that program, at an etcd with the same keys.
//	B4  A row is marked if its CPU time or memory grows faster than its job, and fails the run if it grows twice as fast.
//	    Times depend on what else the machine does, so a missed aim is only printed.
//
// Use: go run -C bench ./commands -help
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"holdfast/bench/record"
	"holdfast/internal/testkit/launch"
)

// sizeFactor is the ratio of the two sizes.
const sizeFactor = 10

func main() {
	names := flag.String("inputs", "small,large,awkward", "the inputs to run, with commas between them")
	pattern := flag.String("rows", "", "a regular expression for the names of the rows to run, with those that they need")
	scale := flag.Float64("scale", 1, "a factor for the numbers of keys")
	etcd := flag.String("etcd", "3.7", "the version of etcd and its programs, or none")
	holdfast := flag.String("holdfast", "", "a binary to measure instead of this checkout's")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, strings.Split(*names, ","), *pattern, *scale, *etcd, *holdfast)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "commands:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, names []string, pattern string, scale float64, etcdVersion, binary string) error {
	if flag.NArg() > 0 {
		return fmt.Errorf("%q is no flag", flag.Arg(0))
	}
	chosen, err := chooseInputs(names, scale)
	if err != nil {
		return err
	}
	chosenRows, err := chooseRows(pattern)
	if err != nil {
		return err
	}
	programs, err := findPrograms(binary, etcdVersion)
	if err != nil {
		return err
	}
	method := "go run -C bench ./commands"
	if scale != 1 {
		method += fmt.Sprint(" -scale=", scale)
	}
	var records *record.Run
	if programs.etcd != "" && pattern == "" {
		records = record.Begin(method, binary, programs.etcd)
	}
	failed := 0
	for _, in := range chosen {
		r, err := measureInput(ctx, programs, in, chosenRows)
		if err != nil {
			return fmt.Errorf("%s: %w", in.name, err)
		}
		failed += r.print(os.Stdout)
		if err := records.Save("commands-"+in.name, r.figures()); err != nil {
			return err
		}
	}
	if failed > 0 {
		return fmt.Errorf("rows that grow twice as fast as their job: %d", failed)
	}
	return nil
}

// measureInput runs rows at both sizes, and etcd's at the larger.
func measureInput(ctx context.Context, p programs, in input, chosen []row) (r report, err error) {
	r.input = in
	fewer := in
	fewer.keys /= sizeFactor
	if r.fewer, err = runTrial(ctx, p, fewer, chosen, false); err != nil {
		return r, err
	}
	if r.full, err = runTrial(ctx, p, in, chosen, false); err != nil || p.etcd == "" {
		return r, err
	}
	r.etcd, err = runTrial(ctx, p, in, chosen, true)
	return r, err
}

// programs has the paths of the measured programs. Those of etcd may be empty.
type programs struct{ holdfast, etcd, etcdctl, etcdutl string }

func findPrograms(binary, etcdVersion string) (p programs, err error) {
	if p.holdfast, err = holdfastProgram(binary); err != nil || etcdVersion == "none" {
		return p, err
	}
	var failures [3]error
	p.etcd, failures[0] = launch.EtcdProgram(etcdVersion, "server")
	p.etcdctl, failures[1] = launch.EtcdProgram(etcdVersion, "etcdctl")
	p.etcdutl, failures[2] = launch.EtcdProgram(etcdVersion, "etcdutl")
	return p, errors.Join(failures[:]...)
}

func holdfastProgram(binary string) (string, error) {
	if binary == "" {
		return launch.Binary()
	}
	return filepath.Abs(binary)
}
