package features

import (
	"context"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/audit/history"
	"holdfast/internal/feature/recovery/archiver"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/holdfastpb"
)

// The archive is a continuous backup in an object store. The spool keeps changes on disk until they are there.

// History returns the reader of the cluster's archive for queries about old revisions, or nil without --archive.
func (s *Set) History() *history.Archive {
	if s.archiver == nil {
		return nil
	}
	return history.NewArchive(s.archiver, history.OwnOrigin)
}

// ArchiveEncryption reads which keys open the timelines of the archive. The answer is empty without --archive.
func (s *Set) ArchiveEncryption(ctx context.Context) (*holdfastpb.ArchiveKeysResponse, error) {
	if s.archiver == nil {
		return &holdfastpb.ArchiveKeysResponse{}, nil
	}
	return s.archiver.Encryption(ctx)
}

// openArchiver creates the archiver, which writes a continuous backup to --archive while this member leads. o are the
// options of the core.
func (s *Set) openArchiver(o *wiring.Options) error {
	c, core, n := s.config, s.core, s.core.Node()
	metrics := archiver.NewMetrics(s.registerer)
	if c.Archive == "" {
		return nil
	}
	place, err := core.OpenArchive()
	if err != nil {
		return err
	}
	var spool objstore.Store
	spoolBytes := c.Spool(core.DiskBytes())
	if spoolBytes > 0 {
		spool = objstore.Directory(core.Files(), core.Dir().SpoolDir())
	}
	s.archiver = archiver.New(archiver.Config{
		Spool: spool, SpoolBytes: spoolBytes, Recent: &s.recent, Times: core.Times(),
		Node: n, Integrity: core.Guard(), BootID: n.Boot,
		ObjectStore: place, Location: c.Archive, Retention: c.ArchiveKeep,
		Keyring: o.Keys, CallPeer: n.Transport.Call,
		Logger: s.logger.Named("archive"), Metrics: metrics, Clock: o.Clock,
		Interval: o.Sizes.ArchiveInterval, FanIn: o.Sizes.ArchiveFanIn,
	})
	n.Peers.HandleCall(archiver.CallTimeline, s.archiver.FolderForPeer)
	n.Peers.HandleCall(archiver.CallCover, s.archiver.CoverForPeer)
	return nil
}
