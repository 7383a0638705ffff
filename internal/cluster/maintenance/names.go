package maintenance

import "holdfast/internal/lib/wakeup"

// Compactions keep the names of changed keys for incremental backups. While the disk is short of space the sweeper
// deletes them, and the next backup is a full one. Each member decides that for its own store.

// namesDue reports whether the store has such names, and must do without them.
func (j *Jobs) namesDue() bool { return j.c.Space().Short && j.kv.HasNames() }

// ShedNames wakes the sweeper if the names must go. The member calls it after each measurement of its disk.
func (j *Jobs) ShedNames() {
	if j.namesDue() {
		wakeup.Signal(j.wakeSweeper)
	}
}

// dropNames deletes the names if they must go. The caller has the turn.
func (j *Jobs) dropNames() error {
	if !j.namesDue() {
		return nil
	}
	j.c.Logger.Info("disk space is short, so this member deletes the key names that it has kept for backups; " +
		"its next backup may be a full one")
	defer j.Measure()
	return j.kv.DropNames()
}
