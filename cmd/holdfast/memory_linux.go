package main

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// lockMemory keeps all current and future memory of the process out of the swap space. Pages are
// locked when they are first used, so memory that the runtime has only reserved does not count.
//
// It returns an error if the process has a limit for locked memory. Otherwise, the process could
// fail later, when it reaches the limit.
func lockMemory() error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit); err != nil {
		return fmt.Errorf("read the limit of locked memory: %w", err)
	}
	if limit.Cur != unix.RLIM_INFINITY && !mayLockMemory() {
		return errors.New("the limit of locked memory is finite, and would kill the member when it is reached: raise it to unlimited " +
			"(LimitMEMLOCK=infinity in systemd, ulimit -l unlimited), give the process CAP_IPC_LOCK, or leave the flag out")
	}
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		return fmt.Errorf("lock the memory of the process: %w", err)
	}
	return nil
}

// mayLockMemory reports whether the process has CAP_IPC_LOCK, which exempts it from the limit.
func mayLockMemory() bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	err := unix.Capget(&header, &data[0])
	return err == nil && data[0].Effective&(1<<unix.CAP_IPC_LOCK) != 0
}
