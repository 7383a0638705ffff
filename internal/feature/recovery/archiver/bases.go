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

// writeBase writes a base: a file with the whole state of the snapshot v, in line, the archive's folder for this
// history. Its head has the latest mark, an id in the Raft log by which a store later recognizes the line as its own.
func (a *Archiver) writeBase(ctx context.Context, line *archive.Line, v *view) (f archive.File, err error) {
	marks, err := machine.ReadBackups(v)
	if err != nil {
		return f, err
	}
	if len(marks) == 0 {
		return f, errors.New("the store knows no mark")
	}
	f = archive.File{Level: archive.Base, Until: v.point(), Unique: a.uniqueSuffix()}
	u, err := line.Objects().Create(ctx, line.Path(&f))
	if err != nil {
		return f, err
	}
	defer u.Abort()
	head := archive.Head{Level: archive.Base, MachineVersion: v.applied.MachineVersion, Mark: marks[len(marks)-1].ID}
	w := archive.NewWriter(u, head, []archive.Moment{{Wall: v.wall, Point: v.point(), Term: v.applied.Position.Term, From: v.applied.Revision}})
	p := a.newThrottle(ctx)
	defer p.timer.Stop()
	add := func(r archive.Row) error { return errors.Join(w.Add(&r), p.pause()) }
	var failed error
	err = eachRecord(v, func(key, value []byte) {
		if failed == nil {
			failed = add(archive.Row{Key: key, At: uint64(v.applied.Position.Index), Record: value})
		}
	})
	if err = errors.Join(err, failed); err != nil {
		return f, err
	}
	err = mvcc.LatestVersions(ctx, v, v.applied.Revision, func(prefix []byte, rev ident.Revision, row []byte) error {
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
	a.Logger.Info("wrote a base of the archive", zap.String("line", line.Folder), zap.Int64("revision", int64(v.applied.Revision)), zap.Int64("bytes", f.Size))
	return f, nil
}

// renewBase writes a base and reads it back. It is at the end of a part (a file of changes), because parts hold only
// how leases, users and roles differ from the end of the part before.
func (a *Archiver) renewBase(ctx context.Context, line *archive.Line, files []archive.File) (f archive.File, err error) {
	// An idle cluster is still at the point of its last base. A mark gives the new one a point of its own.
	applied := a.Node.Applied().Position.Index
	if bases := archive.Bases(files); len(bases) > 0 && bases[0].Until.Index >= applied {
		if _, err := a.Node.MarkBackup(ctx); err != nil {
			return f, err
		}
		applied++
	}
	v, err := a.archivedView(ctx, applied)
	if v == nil {
		return f, cmp.Or(err, errors.New("the last changes are not in the archive yet"))
	}
	defer v.close()
	if f, err = a.writeBase(ctx, line, v); err != nil {
		return f, err
	}
	if err := line.CheckFile(ctx, &f); err != nil {
		if _, unusable := archive.Unusable(err); unusable {
			err = errors.Join(err, a.ObjectStore.Remove(ctx, line.Path(&f)))
		}
		return f, err
	}
	return f, nil
}

// The pause while a base is written: for each piece of work so many times its length, as long as
// entries are applied. Clients then hardly notice it.
const (
	pauseFactor = 3
	workSlice   = 5 * time.Millisecond
)

// throttler pauses the writing of a base, or a trial, while the member applies entries.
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
func (p *throttler) pause() error {
	if p.rows++; p.rows%64 != 0 {
		return nil
	}
	a := p.archiver
	worked := a.Clock.Now() - p.since
	if worked < workSlice {
		return nil
	}
	if now := a.Node.Applied().Position.Index; now != p.index {
		p.index = now
		p.timer.Reset(pauseFactor * worked)
		select {
		case <-p.ctx.Done():
			return p.ctx.Err()
		case <-p.timer.C():
		}
	}
	p.since = a.Clock.Now()
	return nil
}
