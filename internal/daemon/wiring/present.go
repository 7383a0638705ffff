package wiring

import (
	"context"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/filelimit"
	"holdfast/internal/lib/namedfs"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/keepfs"
)

// presentInterval is how often a running member checks that its files still exist.
const presentInterval = time.Second

// keepFiles sets m.files, and puts it on top of a real disk. A test with a simulated disk may bring its own.
// Every file of the member lies on the result, so this is also where errors get the names of their files.
func (m *Core) keepFiles() {
	if own, ok := m.o.FS.(*keepfs.FS); ok {
		m.files = own
		return
	}
	_, onDisk := m.o.FS.(directory.Pinner)
	m.o.FS = namedfs.New(m.o.FS)
	// The queue lies below keepfs, which may give a file another descriptor.
	m.files = keepfs.New(m.debt.queue.FS(m.o.FS), m.o.Logger, filelimit.Reserved()/4)
	if onDisk {
		m.o.FS = m.files
	}
}

// keep protects dir from other programs: the member stays in it if it is moved, and writes deleted files back.
func (m *Core) keep(dir string) error {
	if err := directory.Pin(m.o.FS, dir); err != nil {
		return err
	}
	if m.o.FS == m.files {
		m.files.Keep(dir)
	}
	return nil
}

// checkFiles writes deleted files back until ctx ends, and stops the member if its directory is moved. It begins with
// the node, because a start lasts as long as the member needs to catch up.
func (m *Core) checkFiles(ctx context.Context) {
	clock.Every(ctx, m.node.Clock, presentInterval, func() {
		if err := m.files.Check(); err != nil {
			m.node.Fail(err)
		}
	})
}

// warnOfNeighbours names the directories with data near an empty one. A changed --name changes the default of --data-dir.
func (m *Core) warnOfNeighbours() {
	var others []string
	for _, one := range m.config.InitialCluster {
		if one.Name != m.config.Name {
			others = append(others, one.Name)
		}
	}
	if near := datadir.Neighbours(m.o.FS, m.config.DataDir, others); near != nil {
		m.o.Logger.Warn("the data directory is empty, but lies in or beside a directory with data; if that is this member's, stop it and correct --data-dir or --name",
			zap.String("data-dir", m.config.DataDir), zap.Strings("with-data", near))
	}
}
