package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// cost is what a row has taken. A request of the console has no process of its own.
type cost struct {
	time             time.Duration
	cpu, memberCPU   time.Duration // the member's includes the flushes that follow the row
	peak, memberPeak int64
	runs             int // of which this is one, if the command has run several times
}

func (c cost) allCPU() time.Duration { return c.cpu + c.memberCPU }

// settleLimit is how long a row waits for the member to finish the work that follows it. A test sets it lower.
var settleLimit = 2 * time.Second

// pollInterval is how often the output of an endless command is read.
const pollInterval = 10 * time.Millisecond

// measure adds the costs of the member to those that run returns.
func (t *trial) measure(run func() (cost, error)) (cost, error) {
	if !t.member.Running() {
		return run()
	}
	pid := t.member.Pid()
	before, err := usage.CPUTime(pid)
	if err := errors.Join(err, usage.ResetPeak(pid)); err != nil {
		return cost{}, err
	}
	c, err := run()
	if err != nil {
		return c, err
	}
	after, errCPU := usage.Settle(t.ctx, pid, settleLimit)
	c.memberCPU = (after - before) / time.Duration(max(c.runs, 1))
	c.memberPeak, err = usage.PeakBytes(pid)
	return c, errors.Join(errCPU, err)
}

// command runs the command of a row. Its output goes to files, so that no reader slows it down.
func (t *trial) command(r row) (c cost, err error) {
	cmd := t.commandOf(r)
	stdout, errOut := os.Create(t.path(cmp.Or(r.saveAs, "stdout")))
	stderr, errErr := os.Create(t.path("stderr"))
	defer stdout.Close()
	defer stderr.Close()
	if err := errors.Join(errOut, errErr); err != nil {
		return c, err
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(r.stdin), stdout, stderr
	said := func() string { return endsOf(stdout) + endsOf(stderr) }
	began := time.Now()
	p, err := launch.Start(cmd)
	if err != nil {
		return c, err
	}
	if r.endless {
		err = t.awaitJob(r, p, said)
		c.time = time.Since(began)
		_ = p.End(syscall.SIGTERM) // some programs exit with an error after a signal
	} else {
		err = p.Wait()
		c.time = time.Since(began)
	}
	if err == nil || r.mayWarn && cmd.ProcessState.ExitCode() == 1 {
		err = t.check(r, said())
	}
	if err == nil && r.leaves != "" {
		_, err = os.Stat(t.path(r.leaves))
	}
	if err != nil {
		return c, fmt.Errorf("%w\n%.1000s\n%.1000s", err, endsOf(stdout), endsOf(stderr))
	}
	state := cmd.ProcessState
	c.cpu, c.peak = state.UserTime()+state.SystemTime(), state.SysUsage().(*syscall.Rusage).Maxrss<<10
	return c, nil
}

func (t *trial) commandOf(r row) *exec.Cmd {
	program := t.programs.holdfast
	switch {
	case t.atEtcd && r.etcd == etcdctl:
		program = t.programs.etcdctl
	case t.atEtcd && r.etcd == etcdutl:
		program = t.programs.etcdutl
	}
	var args []string
	for word := range strings.FieldsSeq(r.line) {
		if arg := t.expand(word, unquoted); arg != "" {
			args = append(args, arg)
		}
	}
	cmd := exec.CommandContext(t.ctx, program, args...)
	cmd.Dir, cmd.Env = t.dir, slices.Concat(t.env, r.env)
	return cmd
}

// awaitJob waits until an endless command has done its job.
func (t *trial) awaitJob(r row, p *launch.Process, said func() string) error {
	isDone := r.done
	if isDone == nil {
		isDone = func(*trial) (bool, error) { return t.check(r, said()) == nil, nil }
	}
	for {
		select {
		case <-p.Done():
			return errors.Join(errors.New("it has ended by itself"), p.Wait())
		case <-time.After(pollInterval):
		}
		if done, err := isDone(t); done || err != nil {
			return err
		}
	}
}

// check fails unless the output has what the row must say (B2). It keeps the named groups as words.
func (t *trial) check(r row, said string) error {
	pattern := regexp.MustCompile(t.expand(r.says, regexp.QuoteMeta))
	match := pattern.FindStringSubmatch(said)
	if match == nil {
		return fmt.Errorf("the output lacks %s", pattern)
	}
	for i, name := range pattern.SubexpNames() {
		if name != "" {
			t.words[name] = match[i]
		}
	}
	return nil
}

// endBytes is how much of each end of an output is read. That is more than the largest value.
const endBytes = 128 << 10

// endsOf returns a file without its middle. What cannot be read is left out, and so fails the check of the row.
func endsOf(file *os.File) string {
	info, err := file.Stat()
	if err != nil {
		return ""
	}
	head := io.NewSectionReader(file, 0, endBytes)
	tail := io.NewSectionReader(file, max(endBytes, info.Size()-endBytes), endBytes)
	text, _ := io.ReadAll(io.MultiReader(head, tail))
	return string(text)
}
