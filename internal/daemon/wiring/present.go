package wiring

import (
	"time"

	"go.uber.org/zap"

	"holdfast/internal/storage/datadir"
)

// presentInterval is how often a running member checks that its files still exist.
const presentInterval = time.Second

// keep protects the files of dir from other programs, if they are on a real disk.
func (m *Member) keep(dir string) {
	if m.o.FS == m.files {
		m.files.Keep(dir)
	}
}

// warnOfNeighbours names the directories with data near an empty one. A changed --name changes the default of --data-dir.
func (m *Member) warnOfNeighbours() {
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
