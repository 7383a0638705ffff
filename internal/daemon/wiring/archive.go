package wiring

import (
	"context"

	"holdfast/internal/feature/audit/history"
	"holdfast/internal/feature/recovery/archiver"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
)

// The archive is a continuous backup in an object store. The spool keeps changes on disk until they are there.

// History returns the reader of the cluster's archive for queries about old revisions, or nil without --archive.
func (m *Core) History() *history.Archive {
	if m.archiver == nil {
		return nil
	}
	return history.NewArchive(m.archiver, history.OwnOrigin)
}

// ArchiveEncryption reads which keys open the timelines of the archive. The answer is empty without --archive.
func (m *Core) ArchiveEncryption(ctx context.Context) (*holdfastpb.ArchiveKeysResponse, error) {
	if m.archiver == nil {
		return &holdfastpb.ArchiveKeysResponse{}, nil
	}
	return m.archiver.Encryption(ctx)
}

// newArchiver returns the archiver, which writes a continuous backup to
// --archive while this member leads. The spool keeps changes on the local disk
// until they are there.
func (m *Core) newArchiver(metrics *archiver.Metrics) (*archiver.Archiver, error) {
	c := m.config
	place, err := m.openArchive()
	if err != nil {
		return nil, err
	}
	var spool objstore.Store
	if m.spool > 0 {
		spool = objstore.Directory(m.dir.Encrypting(m.o.FS), m.dir.SpoolDir())
	}
	a := archiver.New(archiver.Config{
		Spool: spool, SpoolBytes: m.spool, Recent: &m.recent, Times: &m.times,
		Node: m.node, Integrity: m.guard, ObjectStore: place, Location: c.Archive, Retention: c.ArchiveKeep, BootID: m.node.Boot,
		Keyring: m.o.Keys, Versions: m.versions.Status, CallPeer: m.node.Transport.Call,
		Logger: m.o.Logger.Named("archive"), Metrics: metrics, Clock: m.o.Clock,
		Interval: m.o.Sizes.ArchiveInterval, FanIn: m.o.Sizes.ArchiveFanIn,
	})
	m.node.Peers.HandleCall(archiver.CallTimeline, a.FolderForPeer)
	return a, nil
}

// openArchive opens the location of --archive.
func (m *Core) openArchive() (objstore.Store, error) {
	if m.o.ObjectStore != nil {
		return m.o.ObjectStore(m.config.Archive), nil
	}
	return objstore.Open(m.o.FS, m.config.Archive)
}
