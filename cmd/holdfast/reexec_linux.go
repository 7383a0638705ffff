package main

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// replacedVariable marks a process that has replaced itself, so that it does so only once.
const replacedVariable = "_HOLDFAST_REPLACED"

// reexec replaces the process by the same program to apply the timer slack. The process id, the arguments and the
// standard files stay the same. If this fails, the process continues without the slack, which costs processor time. So
// it does if its configuration file can be read only once, such as a pipe. configuration is the name of that file, or "".
//
// slack is the timer slack: the kernel may wake sleeping threads this much later. It is meant for sysmon, the
// monitoring thread of the Go runtime. Under load, sysmon wakes every 20 µs to look for blocked system calls, which
// took up to a fifth of a member's processor time. A thread inherits the timer slack of the thread that creates it, and
// sysmon starts before main. So the slack must be set before the program starts. With a single processor, the slack is
// not changed, because other goroutines can only run during a sync of the log if sysmon is fast.
//
// main calls it on the first thread of the process. Only that one has the signal that the parent process
// wants this one to get at its death (PR_SET_PDEATHSIG), and the thread that calls Exec is the one that stays.
func reexec(slack time.Duration, configuration string) {
	if _, replaced := os.LookupEnv(replacedVariable); replaced {
		_ = os.Unsetenv(replacedVariable)
		return
	}
	if info, err := os.Stat(configuration); configuration != "" && (err != nil || !info.Mode().IsRegular()) {
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(before) >= slack || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	var files syscall.Rlimit
	program, err := invokedPath()
	if err != nil || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0)
	_ = syscall.Exec(program, os.Args, append(os.Environ(), replacedVariable+"=")) // only returns if it has failed
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(before), 0, 0, 0)
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // Exec has undone the runtime's increase of this limit
}

// invokedPath returns the path by which this program was called, if it leads to the running executable. The system
// names a process after this path, so a process that was started as etcd is still found by that name.
func invokedPath() (string, error) {
	program, err := os.Executable()
	if err != nil {
		return "", err
	}
	if called, err := exec.LookPath(os.Args[0]); err == nil {
		here, err := os.Stat(program)
		there, err2 := os.Stat(called)
		if err == nil && err2 == nil && os.SameFile(here, there) {
			return called, nil
		}
	}
	return program, nil
}
