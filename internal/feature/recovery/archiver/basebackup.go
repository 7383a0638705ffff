package archiver

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// writeBaseBackup writes a base backup: a file with the whole state of the snapshot v, in timeline, the archive's folder for this
// history. Its header has the latest backup ID, an id in the Raft log by which a store later recognizes the timeline as its own.
func (a *Archiver) writeBaseBackup(ctx context.Context, timeline *archive.Timeline, snap *snapshot) (f archive.File, err error) {
	backups, err := machine.ReadBackups(snap)
	if err != nil {
		return f, err
	}
	if len(backups) == 0 {
		return f, errors.New("the store knows no mark")
	}
	f = archive.File{Level: archive.BaseBackup, End: snap.position(), Unique: a.uniqueSuffix()}
	u, err := timeline.Objects().Create(ctx, timeline.Path(&f))
	if err != nil {
		return f, err
	}
	defer u.Abort()
	header := archive.Header{Level: archive.BaseBackup, MachineVersion: snap.applied.MachineVersion, BackupID: backups[len(backups)-1].ID}
	w := archive.NewWriter(u, header, []archive.RestorePoint{{Time: snap.takenAt, Position: snap.position(), Term: snap.applied.Position.Term, FirstRestorable: snap.applied.Revision}})
	throttle := a.newThrottle(ctx)
	defer throttle.timer.Stop()
	add := func(r archive.Row) error { return errors.Join(w.Add(&r), throttle.pause()) }
	var failed error
	err = eachRecord(snap, func(key, value []byte) {
		if failed == nil {
			failed = add(archive.Row{Key: key, At: uint64(snap.applied.Position.Index), Record: value})
		}
	})
	if err = errors.Join(err, failed); err != nil {
		return f, err
	}
	err = mvcc.LatestVersions(ctx, snap, snap.applied.Revision, func(prefix []byte, rev ident.Revision, row []byte) error {
		return add(archive.Row{Key: prefix, At: uint64(rev), Record: row})
	})
	if err != nil {
		return f, err
	}
	if f.Size, err = w.Close(); err != nil {
		return f, err
	}
	if err := u.Complete(); err != nil {
		return f, err
	}
	a.Metrics.bytes.Add(float64(f.Size))
	a.Logger.Info("wrote a base of the archive", zap.String("line", timeline.Folder), zap.Int64("revision", int64(snap.applied.Revision)), zap.Int64("bytes", f.Size))
	return f, nil
}

// renewBaseBackup writes a base backup and reads it back. It is at the end of a segment (a file of changes), because segments hold only
// how leases, users and roles differ from the end of the segment before.
func (a *Archiver) renewBaseBackup(ctx context.Context, timeline *archive.Timeline, files []archive.File) (f archive.File, err error) {
	// An idle cluster is still at the position of its last base backup. A backup ID gives the new one a position of its own.
	applied := a.Node.Applied().Position.Index
	if bases := archive.BaseBackups(files); len(bases) > 0 && bases[0].End.Index >= applied {
		if _, err := a.Node.MarkBackup(ctx); err != nil {
			return f, err
		}
		applied++
	}
	snap, err := a.awaitArchivedSnapshot(ctx, applied)
	if snap == nil {
		return f, cmp.Or(err, errors.New("the last changes are not in the archive yet"))
	}
	defer snap.close()
	if f, err = a.writeBaseBackup(ctx, timeline, snap); err != nil {
		return f, err
	}
	if err := timeline.CheckFile(ctx, &f); err != nil {
		if _, unusable := archive.UnusableFile(err); unusable {
			err = errors.Join(err, a.ObjectStore.Remove(ctx, timeline.Path(&f)))
		}
		return f, err
	}
	return f, nil
}

// The pause while a base backup is written: for each piece of work so many times its length, as long as
// entries are applied. Clients then hardly notice it.
const (
	pauseFactor = 3
	workSlice   = 5 * time.Millisecond
)

// throttler pauses the writing of a base backup, or a restore test, while the member applies entries.
type throttler struct {
	archiver *Archiver
	ctx      context.Context
	timer    node.Timer
	since    time.Duration // when the last pause ended
	index    ident.Index
	rows     int
}

func (a *Archiver) newThrottle(ctx context.Context) *throttler {
	return &throttler{archiver: a, ctx: ctx, timer: a.Clock.NewTimer(time.Hour), since: a.Clock.Now(), index: a.Node.Applied().Position.Index}
}

// pause is called for each row. After each workSlice it sleeps if the member has applied entries meanwhile.
func (throttle *throttler) pause() error {
	if throttle.rows++; throttle.rows%64 != 0 {
		return nil
	}
	a := throttle.archiver
	worked := a.Clock.Now() - throttle.since
	if worked < workSlice {
		return nil
	}
	if now := a.Node.Applied().Position.Index; now != throttle.index {
		throttle.index = now
		throttle.timer.Reset(pauseFactor * worked)
		select {
		case <-throttle.ctx.Done():
			return throttle.ctx.Err()
		case <-throttle.timer.C():
		}
	}
	throttle.since = a.Clock.Now()
	return nil
}
