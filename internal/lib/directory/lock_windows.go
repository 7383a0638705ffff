package directory

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// setLock locks the file, without waiting. The lock is always exclusive, which needs no write access here.
func setLock(file *os.File, _ bool) error { return lockFile(file, windows.LOCKFILE_FAIL_IMMEDIATELY) }

// releaseLock undoes setLock at once. After an error, Windows does so some time after the file is closed.
func releaseLock(file *os.File) {
	_ = windows.UnlockFileEx(windows.Handle(file.Fd()), 0, 1, 0, &windows.Overlapped{})
}

// claim does nothing, because nobody can delete a lock file that is open.
func claim(*os.File) error { return nil }

// openTurn opens what the calls of UpdateFile in dir lock. Windows cannot lock the directory itself.
func openTurn(dir string) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, ".holdfast.lock"), os.O_RDWR|os.O_CREATE, 0o600)
}

// awaitTurn waits for the lock of a file from openTurn. Closing the file releases it.
func awaitTurn(file *os.File) error { return lockFile(file, 0) }

func lockFile(file *os.File, flags uint32) error {
	err := windows.LockFileEx(windows.Handle(file.Fd()), flags|windows.LOCKFILE_EXCLUSIVE_LOCK, 0, 1, 0, &windows.Overlapped{})
	if err == windows.ERROR_LOCK_VIOLATION {
		return ErrHeld
	}
	return err
}
