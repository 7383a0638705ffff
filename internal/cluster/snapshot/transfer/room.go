package transfer

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
)

// Whether a snapshot fits is judged by the size of the sender's store on its disk. A disk that is as large as the
// sender's then has room for it, however well the data compresses.

const (
	// keptShare is the part of the reserve that a snapshot leaves free at a member that applies no entries meanwhile.
	// The others may have used the rest of theirs.
	keptShare = 4
	// A transfer that has run out of space is repeated when the room has grown by one part in retryShare of the
	// reserve, and at least by leastRetryBytes. Otherwise it is repeated after noRoomPause.
	retryShare      = 8
	leastRetryBytes = 1 << 20
	noRoomPause     = 10 * time.Minute
	// placeholderShare is the part of the reserve that must be free to create a placeholder.
	placeholderShare = 32
)

// announceSize adds the size of the sender's store on its disk to a MsgSnap. Raft does not read this field of such a
// message.
func announceSize(m *raftpb.Message, bytes uint64) { m.RejectHint = new(bytes) }

// size returns how much disk space the snapshot takes.
func (in *Incoming) size() int64 {
	const most = 1 << 60 // keeps the arithmetic in range
	return int64(min(in.Message.GetRejectHint(), most))
}

// Shortage describes the last snapshot that the member needed and had no room for. It wraps snapshot.ErrNoRoom.
type Shortage struct {
	Offer *raftpb.Message // the MsgSnap; it must not be changed
	At    time.Duration   // when it was refused
	Size  int64           // about what it takes on disk
	// Missing is the further free space with which it fits beside the member's store, and the disk is not full then.
	Missing int64
	// Removed is the size of the folder removed/ in the data directory, which Holdfast never deletes.
	Removed int64
	// FitsInPlace says that the snapshot fits if the member gives up its store.
	FitsInPlace bool

	commit ident.Index // the member's commit index at that time
}

// Error has no path, because users without the role root see it too.
func (s *Shortage) Error() string {
	text := fmt.Sprintf("%v: it takes about %s, and at least %s more must be free", snapshot.ErrNoRoom,
		shell.Size(s.Size), shell.Size(s.Missing+s.Missing/10)) // the printed size may be rounded down
	return text + describeRemoved(s.Removed)
}

// errOldStoreStays refuses a snapshot that will have room within moments. So it asks for none.
var errOldStoreStays = fmt.Errorf("%w until the store that this member has given up is removed", snapshot.ErrNoRoom)

// describeRemoved returns the clause that names the size of removed/, or "" if that is empty.
func describeRemoved(bytes int64) string {
	if bytes == 0 {
		return ""
	}
	return ", while removed/ in the data directory takes " + shell.Size(bytes)
}

func (s *Shortage) Unwrap() error { return snapshot.ErrNoRoom }

// Continues reports whether the member has committed nothing between an earlier Shortage and s, and still lacks the
// snapshot of that one.
func (s *Shortage) Continues(earlier *Shortage) bool {
	return s.commit == earlier.commit && PositionOf(earlier.Offer.GetSnapshot().GetMetadata()).Index > s.commit
}

// failedTransfer is what the Receiver remembers of the last transfer that has run out of space on its way.
type failedTransfer struct {
	sync.Mutex
	until time.Duration // the end of the noRoomPause
	slack int64         // the room that it had beyond its announced size; evidently that was too little
}

// Shortage returns why the member cannot catch up, or nil. That ends when a snapshot fits, or when the member commits
// further entries. It does not end with the leader's offers, because the member is then still of no use to a quorum.
func (r *Receiver) Shortage() *Shortage {
	s := r.shortage.Load()
	switch {
	case s == nil:
	case r.c.Keyless(): // it commits entries without applying them, and may have made the room by now
		if !s.FitsInPlace {
			return s
		}
	case s.commit == r.c.Raft().Commit:
		return s
	}
	return nil
}

// MissingRoom says why the disk keeps the member from receiving the cluster's data, or is empty.
func (r *Receiver) MissingRoom(hasData bool) string {
	if s := r.Shortage(); s != nil {
		return s.Error()
	}
	// A full member takes no entries, so it may not even be offered a snapshot. One with data may need none.
	if v := r.c.Space(); v.DiskFull && !hasData && r.underWay.Load() == 0 {
		return v.Reason() + describeRemoved(r.c.Stores.removedBytes())
	}
	return ""
}

// TakesSpace reports whether a snapshot is under way, or has left a store that is not removed yet.
func (r *Receiver) TakesSpace() bool { return r.underWay.Load() > 0 || r.c.Stores.any() }

// reserve returns the disk space that the snapshot must leave free.
func (in *Incoming) reserve() uint64 {
	r := in.receiver
	usual := uint64(r.c.Space().SnapshotReserve)
	if in.refetch != nil && in.refetch.purpose == toRepair {
		return usual // the member goes on applying entries
	}
	return min(usual, r.c.Reserve/keptShare)
}

// checkRoom returns a *Shortage if the snapshot does not fit. It is called after the first chunk, and again with
// ranOut if the transfer has run out of space. The caller holds the lock of in.
func (in *Incoming) checkRoom(ranOut bool) error {
	r, now := in.receiver, in.receiver.c.Clock.Now()
	usage, err := directory.Usage(r.c.Stores.fs, in.path)
	if err != nil { // the file system does not tell its free space
		return nil
	}
	size := in.size()
	free := int64(usage.AvailBytes + in.mu.builder.DiskBytes())
	slack := free - int64(in.keepFree) - size

	r.failed.Lock()
	if ranOut {
		r.failed.until, r.failed.slack = now+noRoomPause, slack
	}
	hasFailed := now < r.failed.until
	retrySlack := r.failed.slack + max(int64(r.c.Reserve/retryShare), leastRetryBytes)
	r.failed.Unlock()

	// An operator waits for a repair in place, so that is worth an attempt.
	inPlace := in.refetch != nil && in.refetch.purpose == toRepairInPlace
	var missing int64
	switch {
	case inPlace && !ranOut:
	case hasFailed:
		missing = max(retrySlack, 0) - slack
	default:
		missing = -slack
	}
	if missing <= 0 {
		r.shortage.Store(nil)
		return nil
	}
	// The snapshot may take a part of the reserve, which the old store then gives back. A member with few keys would
	// raise NOSPACE instead, so the operator is asked for that part too.
	borrowed := max(space.DiskTarget(int64(r.c.Reserve))-int64(in.keepFree)-r.c.KeyBytes(), 0)
	s := &Shortage{
		Offer: in.Message, At: now, Size: size, Missing: missing + borrowed,
		Removed: r.c.Stores.removedBytes(), commit: r.c.Raft().Commit,
	}
	s.FitsInPlace = r.c.KeyBytes() >= missing && free >= int64(r.c.Reserve/placeholderShare)
	if r.c.Keyless() && r.c.Stores.retired.Load() > 0 && !ranOut {
		return errOldStoreStays
	}
	if in.At.Index > s.commit || r.c.Keyless() { // otherwise it is for a repair, and the member lacks no entry
		r.shortage.Store(s)
	}
	return s
}

// explainNoRoom replaces the error of a transfer that has run out of space by a *Shortage.
func (in *Incoming) explainNoRoom(err error) error {
	if !errors.Is(err, snapshot.ErrNoRoom) {
		return err
	}
	if shortage := in.checkRoom(true); shortage != nil {
		return shortage
	}
	return err
}
