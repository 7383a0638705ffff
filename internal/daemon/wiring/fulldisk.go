package wiring

import (
	"errors"
	"fmt"
	"syscall"

	"holdfast/internal/cluster/integrity"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/machine"
)

// If another program has taken the reserve, a write that cannot be given up may fail. The member then stops, and its
// error says how much room the next start needs.

// isFullDisk reports whether the file system has refused a write for lack of space.
func isFullDisk(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// explainFullDisk adds to the error of a full disk how much room the member needs. It returns other errors unchanged.
// It uses neither the store nor a lock, because it is called when the store has failed.
func (m *Core) explainFullDisk(err error) error {
	if !isFullDisk(err) {
		return err
	}
	room := "some space"
	if need := m.roomToRun(); need > 0 { // it is unknown until the data directory is open
		room = "at least " + shell.Size(int64(need+need/10)) // the printed size may be rounded down
	}
	if errors.Is(err, syscall.EDQUOT) { // the disk itself may have plenty of space
		return fmt.Errorf("%w; nothing is lost: a quota of the file system limits the data directory or its user; "+
			"make %s free within that quota or raise it, and start the member again", err, room)
	}
	return fmt.Errorf("%w; nothing is lost: make %s free on that disk, and start the member again", err, room)
}

// roomToRun returns the free disk space with which the member starts and applies its log, which may delete all keys.
// It is too low for keys that an older release has written and this one has not counted yet.
func (m *Core) roomToRun() uint64 { return m.minFree + uint64(m.deletionBytes.Load()) }

// estimateDeletionBytes is for a store that does not open, and so cannot tell the sizes of its keys. The size of its
// files stands for them. That is too low for keys that compress well, but enough to open the store.
func (m *Core) estimateDeletionBytes() {
	fs, dir := m.o.FS, m.dir.StoreDir()
	names, _ := fs.List(dir) // the start fails with the store's own error
	var bytes int64
	for _, name := range names {
		if info, err := fs.Stat(fs.PathJoin(dir, name)); err == nil {
			bytes += info.Size()
		}
	}
	m.deletionBytes.Store(bytes)
}

// noteDeletionBytes follows each batch. A command that fails is taken back, so only complete ones count.
func (m *Core) noteDeletionBytes(*machine.Pending) {
	m.deletionBytes.Store(m.node.Replica.Machine().DeletionBytes())
}

// adviser is the node's Checker. It adds the advice for a full disk to that of the guard.
type adviser struct {
	*integrity.Guard
	member *Core
}

// Advise implements node.Checker.
func (a adviser) Advise(failure error) error {
	return a.member.explainFullDisk(a.Guard.Advise(failure))
}
