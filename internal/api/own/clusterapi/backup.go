package clusterapi

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/feature/recovery/backupsource"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
)

// Backup serves Cluster.Backup. It streams the whole store, or the changes since the earlier backup that r.Mark and
// r.Revision identify. Only the first message describes the backup. It is refused if a migration has moved the data to
// another cluster, and ends if the client stops reading.
func (c *Service) Backup(
	r *holdfastpb.BackupRequest, stream grpc.ServerStreamingServer[holdfastpb.BackupResponse],
) error {
	if err := c.host.Moved(); err != nil {
		return err
	}
	releaseSlot, err := c.backups.Acquire(stream.Context())
	if err != nil {
		return err
	}
	defer releaseSlot()
	var since *backupsource.Point
	if r.Mark != 0 {
		since = &backupsource.Point{Mark: r.Mark, Revision: ident.Revision(r.Revision)}
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	b, err := backupsource.Open(ctx, c.host.Node, since)
	if err != nil {
		return rpcerror.ProposalFailed(err)
	}
	c.host.AuditOperation(ctx, "Backup", "")
	return c.host.SendWithIdleTimeout("backup", b.Close, func(progress func()) error {
		next := &holdfastpb.BackupResponse{Mark: b.Point.Mark, Since: int64(b.Since), Compacted: int64(b.Compacted), Reason: b.Reason, Bytes: b.Size()}
		next.Foreign = slices.DeleteFunc(r.Earlier, b.SameCluster)
		next.Encrypted = len(c.host.Settings.EncryptionKey) > 0
		return b.Send(ctx, func(chunk []byte) error {
			next.Chunk = chunk // Send encodes it before it returns
			err := stream.Send(next)
			next = &holdfastpb.BackupResponse{}
			progress()
			return err
		})
	})
}

// ConfirmBackup serves Cluster.ConfirmBackup.
func (c *Service) ConfirmBackup(
	ctx context.Context, r *holdfastpb.ConfirmBackupRequest,
) (*holdfastpb.ConfirmBackupResponse, error) {
	if err := backupsource.Confirm(ctx, c.host.Node, r.Mark); err != nil {
		return nil, rpcerror.ProposalFailed(err)
	}
	c.reportBackup(ctx, r.Mark)
	return &holdfastpb.ConfirmBackupResponse{}, nil
}

// reportBackup records a backup that a client has confirmed to this member.
func (c *Service) reportBackup(ctx context.Context, mark uint64) {
	c.host.Record.Report(event.Event{Kind: event.Backup, Subject: backupSubject(mark),
		What: event.Textf("%s stored a backup through %v", c.host.Stats.DescribeCaller(ctx), c.host.Node.MemberID())})
}

func backupSubject(mark uint64) string { return fmt.Sprintf("backup %x", mark) }

// BackupTime returns when the backup with a mark was stored. Only the member that was told knows that.
func (c *Service) BackupTime(mark uint64) (at time.Time, ok bool) {
	if times, last := c.host.Record.Backups(); last == backupSubject(mark) {
		return times[len(times)-1], true
	}
	return at, false
}
