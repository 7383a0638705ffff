//go:build unix

package pinfs

import "path/filepath"

// SkipSyncs makes syncs do nothing for dir and the files below it that are opened from now on. It replaces the
// directory of an earlier call. With an empty dir, all files are synced again.
func (fs *FS) SkipSyncs(dir string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.mu.unsynced = dir
}

func (fs *FS) skipsSyncs(name string) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.mu.unsynced == "" {
		return false
	}
	relative, err := filepath.Rel(fs.mu.unsynced, name)
	return err == nil && filepath.IsLocal(relative)
}

// unsyncedFile leaves it to the operating system when its data reaches the disk.
type unsyncedFile struct{ file }

func (unsyncedFile) Sync() error                          { return nil }
func (unsyncedFile) SyncData() error                      { return nil }
func (unsyncedFile) SyncTo(int64) (whole bool, err error) { return false, nil }
