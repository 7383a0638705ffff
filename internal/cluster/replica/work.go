package replica

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// Work is something that the caller must do for the replica: an *Append, *Apply, *Configure or
// *Send. Appends must be done in the order in which Next returned them. Applies and configures
// together have an order of their own, which is independent of that of the appends. The caller
// reports finished work with Done, in the same order.
type Work interface{ work() }

// Append must be written to the log. It contains responses, which Done releases. They are promises to other members, so
// if Sync is set the caller must sync the log before Done. One sync may cover several appends.
//
// If Snapshot is set, the caller must first install the snapshot, which WriteLog does not do. It
// waits until all earlier appends and applies are done. Then it makes the store built from the
// snapshot current (Adopt) and resets the log to begin after the snapshot.
type Append struct {
	Snapshot  *raftpb.Snapshot // only the Metadata; nil in most appends
	Entries   []*raftpb.Entry
	HardState *raftpb.HardState // nil if unchanged
	Sync      bool              // not needed if only the commit index changed, or there are only responses (I1)
	responses []*raftpb.Message
}

// Postponable reports whether a has nothing but a new commit index, which promises nothing to anybody. A sole voter
// commits everything that its log has when it starts, so its commit index may wait for the next append: see Join.
// Any other member must write it at once. Killed and started without a majority, it would serve an older state than before.
func (a *Append) Postponable() bool {
	return !a.Sync && a.HardState != nil && len(a.Entries) == 0 && len(a.responses) == 0
}

// Join carries the commit index of a postponed append over to a.
func (a *Append) Join(postponed *Append) {
	if a.HardState == nil {
		a.HardState = postponed.HardState
	}
}

// Apply is a run of committed entries for the machine. All are normal entries.
type Apply struct {
	Entries   []*raftpb.Entry
	responses []*raftpb.Message
}

// Configure is a committed configuration change. It is one entry and needs a batch of its own. raft
// has already adopted the change, and the store must record ConfState with it. If raft cannot
// decode a change, the replica panics and no Configure is returned.
type Configure struct {
	Entry     *raftpb.Entry
	ConfState *raftpb.ConfState
	context   []byte // the data of the change; nil if it ends a joint configuration
	responses []*raftpb.Message
}

// Send has messages for other members, to be sent as soon as possible. Everything that they promise is already durable.
type Send struct{ Messages []*raftpb.Message }

func (*Append) work()    {}
func (*Apply) work()     {}
func (*Configure) work() {}
func (*Send) work()      {}

// Last returns the index of the last entry in the applier's work, which must not be empty.
func Last(work []Work) ident.Index {
	if c, ok := work[len(work)-1].(*Configure); ok {
		return position(c.Entry).Index
	}
	entries := work[len(work)-1].(*Apply).Entries
	return position(entries[len(entries)-1]).Index
}

// WriteLog writes all appends to the log, and then syncs once if any of them needs it. Only the
// log's writer may call it. synced is the duration of the sync, measured with now, or 0 if there
// was none. After an error the caller must not call Done, and the member stops (I4).
func (r *Replica) WriteLog(appends []*Append, now func() time.Duration) (synced time.Duration, err error) {
	sync := false
	for _, a := range appends {
		if len(a.Entries) > 0 || a.HardState != nil {
			if err := r.log.Append(a.Entries, a.HardState); err != nil {
				return 0, err
			}
		}
		sync = sync || a.Sync
	}
	if !sync {
		return 0, nil
	}
	started := now()
	err = r.log.Sync()
	return now() - started, err
}

// applyBatchBytes is the size at which a batch is committed. Small entries share a batch, and a
// large entry does not wait for more.
const applyBatchBytes = 4 << 20

// ApplyWork applies committed work to the machine, with several whole entries in each batch. It calls deliver after
// each batch is stored and published, so effects and index reach the store together (I2). Only the applier may call it.
// It sets local.Member to this member. After an error the member stops.
func (r *Replica) ApplyWork(work []Work, local machine.Local, deliver func(*machine.Pending)) error {
	local.Member = r.id
	var p *machine.Pending
	flush := func() error {
		if p == nil {
			return nil
		}
		if err := p.Commit(); err != nil {
			return err
		}
		deliver(p)
		p = nil
		return nil
	}
	for _, w := range work {
		switch w := w.(type) {
		case *Apply:
			for _, e := range w.Entries {
				if ident.Index(e.GetIndex()) <= r.adopted {
					continue
				}
				if p == nil {
					p = r.Machine().Begin(local)
				}
				if err := p.Apply(machine.Entry{Position: position(e), Data: e.GetData()}); err != nil {
					return err
				}
				if p.Size() >= applyBatchBytes {
					if err := flush(); err != nil {
						return err
					}
				}
			}
		case *Configure:
			if err := flush(); err != nil {
				return err
			}
			if ident.Index(w.Entry.GetIndex()) <= r.adopted {
				continue
			}
			p = r.Machine().Begin(local)
			if err := p.Configure(position(w.Entry), w.ConfState, w.context); err != nil {
				return err
			}
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

func position(e *raftpb.Entry) ident.Position {
	return ident.Position{Index: ident.Index(e.GetIndex()), Term: ident.Term(e.GetTerm())}
}

// lookAheadBytes is about how much of the log one call of LookAhead reads.
const lookAheadBytes = 1 << 20

// LookAhead passes committed entries to l, which answers lease renewals before the applier reaches them, and returns
// its replies. more reports that it has not reached committed. Any goroutine may call it. If the log cannot be read,
// there are no replies: the applier reads the same entries and reports the failure.
func (r *Replica) LookAhead(l *machine.Lookahead, committed ident.Index) (replies []machine.Reply, more bool) {
	next := l.Next()
	if next > committed {
		return nil, false
	}
	entries, err := r.log.Entries(next, committed+1, lookAheadBytes)
	if err != nil {
		return nil, false
	}
	replies, ok := LookAt(l, entries)
	return replies, ok && next+ident.Index(len(entries)) <= committed
}

// LookAt passes entries to l, which must expect the first of them next. ok is false if one cannot be decoded.
func LookAt(l *machine.Lookahead, entries []*raftpb.Entry) (replies []machine.Reply, ok bool) {
	for _, e := range entries {
		data := e.GetData()
		if e.GetType() != raftpb.EntryNormal {
			change, err := decodeChange(e)
			if err != nil {
				return replies, false
			}
			data = change.AsV2().GetContext()
		}
		replies = l.Read(replies, ident.Index(e.GetIndex()), data)
	}
	return replies, true
}
