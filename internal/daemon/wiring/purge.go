package wiring

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"holdfast/internal/cluster/maintenance"
)

// Purge has the node remove deleted values from this member's files. holders describes each place known to this member
// that may still contain some, such as the history or the archive (the continuous backup).
func (m *Core) Purge(ctx context.Context) (purged maintenance.Purged, holders []string, err error) {
	if purged, err = m.node.Purge(ctx); err != nil {
		return purged, nil, err
	}
	add := func(format string, args ...any) { holders = append(holders, fmt.Sprintf(format, args...)) }
	switch {
	case purged.OldVersions > 0 && purged.Compacted <= 0:
		add("the history, which was never compacted (%d old versions): compact, and purge again", purged.OldVersions)
	case purged.OldVersions > 0:
		add("the history after revision %d (%d old versions): compact further, and purge again", purged.Compacted, purged.OldVersions)
	case purged.Superseded:
		add("the history of transactions that changed a key twice: write once more, compact to that revision, and purge again")
	}
	if m.config.Archive != "" {
		add("the archive, until its files from before now have expired")
	}
	if purged.BackedUp {
		add(`the backups that were made before now: make one with "backup --full", and then delete the earlier ones`)
	}
	for _, dir := range []struct{ path, what string }{
		{m.dir.SpoolDir(), "changes that wait for the archive"},
		{m.dir.ScratchDir(), "snapshots that are being sent, or changes of a followed cluster"},
		{m.dir.SpareScratchDir(), "snapshots that are being sent"},
	} {
		if dir.path != "" && m.hasFiles(dir.path) {
			add("%s, with %s", dir.path, dir.what)
		}
	}
	for _, name := range m.dir.Foreign() {
		add("%s, which is not a file of Holdfast", m.dir.PathOf(name))
	}
	return purged, holders, nil
}

// hasFiles reports whether path is a file, or a directory with a file somewhere below it.
func (m *Core) hasFiles(path string) bool {
	info, err := m.o.FS.Stat(path)
	if err != nil || !info.IsDir() {
		return !errors.Is(err, fs.ErrNotExist)
	}
	names, err := m.o.FS.List(path)
	return err != nil || slices.ContainsFunc(names, func(name string) bool { return m.hasFiles(m.o.FS.PathJoin(path, name)) })
}
