package transfer

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// The receiving side of snapshots. A snapshot becomes a store beside the current one. raft learns
// of the snapshot when that store is complete.

// Reasons for refusing a snapshot, for its sender to read.
var (
	errSnapshotLate     = errors.New("this member is in a later term, or has already applied the snapshot's entries")
	errSnapshotBusy     = errors.New("this member is receiving another snapshot")
	errSnapshotReplaced = errors.New("another snapshot has replaced it")
)

// ReceiverConfig is what a Receiver needs from its member.
type ReceiverConfig struct {
	Member
	Stores     *SideStores
	TableBytes uint64             // approximate size of a table of the new store; 0 fits it to the disk
	Reserve    uint64             // --min-free-bytes
	Bytes      prometheus.Counter // counts the chunks that arrive

	// Complete gets each snapshot whose store is complete. The member passes its message to raft, and then calls Claim
	// or Declined. Late gets the message of a snapshot that has nothing new, which raft must answer. Neither may block.
	Complete func(*Incoming)
	Late     func(*raftpb.Message)
	// InstallPlaceholder replaces the member's store by a placeholder, and returns the name of the old one.
	InstallPlaceholder func(cause string) (old string, err error)
	Fail               func(error) // stops the member

	// Keyless reports that the member has given up its outdated store. It then adopts any snapshot.
	Keyless func() bool
	// KeyBytes returns the disk space that the member frees if it gives up its store.
	KeyBytes func() int64
}

// Receiver holds the snapshots that are being received or wait for their adoption. Any goroutine may call its methods.
type Receiver struct {
	c        ReceiverConfig
	shortage atomic.Pointer[Shortage] // see room.go
	failed   failedTransfer
	underWay atomic.Int32 // snapshots between their offer and their adoption or their end

	mu struct {
		sync.Mutex
		arriving *Incoming                    // the one that is being received
		complete map[ident.Position]*Incoming // received; wait for raft or to be adopted by the writer
		refetch  *refetch                     // the request of this member; see Refetch
		closed   bool
	}
}

// NewReceiver returns a Receiver. Run ends its transfers when the member stops.
func NewReceiver(c ReceiverConfig) *Receiver {
	r := &Receiver{c: c}
	r.mu.complete = make(map[ident.Position]*Incoming)
	return r
}

// Incoming is a snapshot that is being received. It is a transport.Sink. Its exported fields must not be changed.
type Incoming struct {
	Message *raftpb.Message // the MsgSnap that has announced it
	At      ident.Position
	Name    string           // directory name of the new store
	Machine *machine.Machine // of the new store, when that is complete

	receiver *Receiver
	from     ident.MemberID
	id       uint64   // id of the snapshot
	refetch  *refetch // set if this member asked for the snapshot; nil if raft did
	path     string   // of the new store
	keepFree uint64   // the disk space that it must leave

	arrived   atomic.Uint64 // bytes in the new store, including those left by earlier transfers
	expected  atomic.Uint64 // approximate total; 0 while it is unknown
	cancelled atomic.Bool   // another snapshot replaces this one; the transport learns it with the next chunk

	mu struct {
		sync.Mutex
		builder *snapshot.Builder
		partial *snapshot.Partial // left by earlier transfers in the same directory
		ended   error             // why no more chunks are accepted
	}
}

// Accept accepts a snapshot that another member offers, and returns the sink for its chunks. Only one
// arrives at a time. A new one replaces the one under way if its term is later, or if this member has
// requested the new one (a refetch).
func (r *Receiver) Accept(from ident.MemberID, m *raftpb.Message, id uint64) (_ transport.Sink, err error) {
	meta := m.GetSnapshot().GetMetadata()
	isOffer := m.GetType() == raftpb.MsgSnap && meta != nil
	wellAddressed := ident.MemberID(m.GetFrom()) == from && ident.MemberID(m.GetTo()) == r.c.Identity.Member
	if !isOffer || !wellAddressed {
		return nil, errors.New("the message does not offer a snapshot to this member")
	}
	if r.c.Stores.dir == nil {
		return nil, errNoStores
	}
	in := &Incoming{receiver: r, from: from, id: id, Message: m, At: PositionOf(meta)}
	r.mu.Lock()
	defer r.mu.Unlock()
	if asked := r.mu.refetch; asked != nil && asked.id == id && asked.from == from {
		// The goroutine that has asked for this snapshot waits, so it must learn of a refusal too.
		in.refetch = asked
		defer func() {
			if err != nil {
				asked.finish(err)
				return
			}
			asked.offered.Store(true)
		}()
	}
	status := r.c.Raft()
	switch {
	case r.mu.closed:
		return nil, nodeerror.ErrStopped
	case !in.Requested() && in.At.Index <= status.Commit:
		// Without newer entries, a snapshot is of use only to replace a wrong state or a placeholder.
		// raft answers the sender with this member's progress.
		r.c.Late(m)
		return nil, errSnapshotLate
	case ident.Term(m.GetTerm()) < status.Term:
		return nil, errSnapshotLate
	}
	if err := r.makeWayFor(in); err != nil {
		return nil, err
	}
	if err := r.beginReceiving(in); err != nil {
		return nil, err
	}
	r.c.Logger.Info("receiving a snapshot", zap.Stringer("from", from),
		zap.Uint64("index", uint64(in.At.Index)), zap.Uint64("term", uint64(in.At.Term)))
	return in, nil
}

// makeWayFor ends the snapshot that is arriving, if in may replace it. After nil, no snapshot is arriving. The caller
// holds mu, which makeWayFor releases meanwhile.
func (r *Receiver) makeWayFor(in *Incoming) error {
	before := r.mu.arriving
	if before == nil {
		return nil
	}
	if in.refetch == nil && in.Message.GetTerm() <= before.Message.GetTerm() {
		return errSnapshotBusy
	}
	// From here on the old snapshot cannot reach raft, because Finish drops one that is not the arriving one.
	before.cancelled.Store(true)
	r.mu.arriving = nil

	// It must end before the new one is prepared, which takes over its directory with the pieces that have arrived.
	// end waits for a write to the disk. The node's loop needs mu too, and must not wait for that.
	r.mu.Unlock()
	before.end(errSnapshotReplaced)
	r.mu.Lock()

	// Meanwhile the node may have stopped, or a third snapshot may have begun. in owns nothing yet, so it can give up.
	if r.mu.closed || r.mu.arriving != nil {
		return errSnapshotBusy
	}
	return nil
}

// beginReceiving makes in the arriving snapshot, and prepares its directory. The caller holds mu, which beginReceiving
// releases meanwhile.
func (r *Receiver) beginReceiving(in *Incoming) error {
	// in takes the place first, so that other offers and close find it while mu is released. They must not end it
	// before it has a builder, so its own lock is taken before they can see it. For the same reason that cannot block.
	r.mu.arriving = in
	in.mu.Lock()

	r.mu.Unlock() // prepare reads the disk
	err := in.prepare()
	in.mu.Unlock()
	r.mu.Lock()

	if r.mu.arriving != in {
		// The goroutine that has taken in from its place also calls end, which releases the directory.
		return errSnapshotReplaced
	}
	if err != nil {
		r.mu.arriving = nil
	}
	return err
}

// prepare finds a directory for the new store and reads what earlier transfers left there. That may
// take time, so the caller holds only the lock of in.
func (in *Incoming) prepare() (err error) {
	r := in.receiver
	if in.Name, in.path, in.mu.partial, err = r.c.Stores.nextDir(); err != nil {
		in.mu.ended = err
		return err
	}
	r.underWay.Add(1)
	in.keepFree = in.reserve()
	o := snapshot.BuilderOptions{
		TableBytes: r.c.TableBytes, Partial: in.mu.partial, CheckVersion: machine.RefuseNewer,
		Reserve: in.keepFree, TryAnySize: true, // checkRoom knows the size better
	}
	want := snapshot.Expected{ID: in.id, Cluster: r.c.Identity.Cluster, Position: in.At}
	in.mu.builder = snapshot.NewBuilder(r.c.Stores.fs, in.path, r.c.Identity, want, o)
	return nil
}

// Next returns the number of the chunk that the sender must send next.
func (in *Incoming) Next() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.mu.builder.Next()
}

// Write adds a chunk to the new store and updates the progress. It fails if the snapshot has ended or was replaced.
func (in *Incoming) Write(number uint64, chunk []byte) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.ended != nil {
		return in.mu.ended
	}
	if in.cancelled.Load() {
		return errSnapshotReplaced
	}
	in.receiver.c.Bytes.Add(float64(len(chunk)))
	err := in.explainNoRoom(in.mu.builder.Write(number, chunk))
	if err == nil && number == 0 {
		err = in.checkRoom(false)
	}
	in.expected.Store(in.mu.builder.Header().Bytes)
	in.arrived.Store(in.mu.builder.Bytes())
	in.failIfNewer(err)
	return err
}

// failIfNewer stops the member if this build is too old for the snapshot, because the next one would fail too (I5).
func (in *Incoming) failIfNewer(err error) {
	if errors.Is(err, machine.ErrNewerMachine) {
		in.receiver.c.Fail(err)
	}
}

// Finish completes the new store, opens it, and tells raft.
func (in *Incoming) Finish() error {
	err := in.finish()
	if err != nil {
		in.Abort(err)
		in.failIfNewer(err)
		return err
	}
	r := in.receiver
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.mu.closed:
		return errors.Join(nodeerror.ErrStopped, CloseStore(in.Machine))
	case r.mu.arriving != in:
		in.drop()
		return errSnapshotReplaced
	}
	r.mu.arriving = nil
	if r.mu.complete[in.At] != nil {
		in.drop()
		return errSnapshotReplaced
	}
	r.mu.complete[in.At] = in
	r.c.Logger.Info("a snapshot has arrived",
		zap.Stringer("from", in.from), zap.Uint64("index", uint64(in.At.Index)))
	r.c.Complete(in)
	return nil
}

// finish completes and opens the received store, and checks that it is the one that the leader has announced.
func (in *Incoming) finish() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.ended != nil {
		return in.mu.ended
	}
	if err := in.mu.builder.Finish(); err != nil {
		return err
	}
	m, err := in.receiver.c.Stores.open(in.path)
	if err != nil {
		return err
	}
	want := in.Message.GetSnapshot().GetMetadata()
	if m.Applied() != in.At || !proto.Equal(m.ConfState(), want.GetConfState()) {
		return errors.Join(fmt.Errorf("%w: the store stands at %v with the configuration %v, and %v was announced",
			snapshot.ErrWrongSnapshot, m.Applied(), m.ConfState(), want), CloseStore(m))
	}
	// The new store has the sender's history, and this member may have to send it on.
	if err := m.DB().AddTermBounds(store.DecodeTermBounds(in.Message.GetContext())); err != nil {
		return errors.Join(err, CloseStore(m))
	}
	in.Machine, in.mu.ended = m, errors.New("the snapshot is complete")
	return nil
}

// Abort gives up a snapshot, so that another one can arrive. What is usable stays for that one.
func (in *Incoming) Abort(why error) {
	r := in.receiver
	r.mu.Lock()
	current := r.mu.arriving == in
	if current {
		r.mu.arriving = nil
	}
	r.mu.Unlock()
	if current {
		in.receiver.c.Logger.Warn("abandoned a snapshot", zap.Stringer("from", in.from),
			zap.Uint64("index", uint64(in.At.Index)), zap.Error(why))
	}
	in.end(why)
}

// end stops the construction of the store unless it is complete. What has arrived stays for the
// next snapshot, or is removed if it is of no use.
func (in *Incoming) end(why error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.ended != nil {
		return
	}
	in.mu.ended = why
	if in.mu.builder.Abandon() {
		in.receiver.c.Stores.keepUnfinished(in.Name)
	} else {
		in.receiver.c.Stores.Retire(in.Name, nil)
	}
	in.receiver.underWay.Add(-1)
	in.refetch.finish(why)
}

// drop removes a complete store that is not adopted.
func (in *Incoming) drop() {
	in.receiver.c.Stores.Retire(in.Name, in.Machine)
	in.receiver.underWay.Add(-1)
	in.refetch.finish(errSnapshotReplaced)
}

// Declined is called when raft has not accepted a complete snapshot. It removes the store, unless this member has asked
// for the snapshot. It then reports that the caller must still Claim and adopt it.
func (r *Receiver) Declined(in *Incoming) (adopt bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.complete[in.At] != in {
		return false
	}
	if in.Requested() {
		return true
	}
	delete(r.mu.complete, in.At)
	r.c.Logger.Info("a snapshot was not needed any more", zap.Uint64("index", uint64(in.At.Index)))
	in.drop()
	return false
}

// Claim removes and returns a complete snapshot that is about to be adopted. The error is ErrStopping.
func (r *Receiver) Claim(at ident.Position) (*Incoming, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	in := r.mu.complete[at]
	delete(r.mu.complete, at)
	if in == nil && r.mu.closed {
		return nil, nodeerror.ErrStopping
	}
	invariant.Check(in != nil, "the snapshot at %v that is to be installed has not arrived", at)
	return in, nil
}

// Requested reports whether this member wants the snapshot even if raft does not: it has asked for it, or has no keys.
func (in *Incoming) Requested() bool { return in.refetch != nil || in.receiver.c.Keyless() }

// Repairs reports whether this member has asked for the snapshot to replace a wrong state.
func (in *Incoming) Repairs() bool { return in.refetch != nil && in.refetch.purpose != toCatchUp }

// Adopted is called when the store of a claimed snapshot is the current one.
func (in *Incoming) Adopted() {
	in.receiver.shortage.Store(nil)
	in.receiver.underWay.Add(-1)
	in.refetch.finish(nil)
}

// Reject removes the store of a claimed snapshot that cannot be adopted.
func (in *Incoming) Reject(why error) {
	in.refetch.finish(why)
	in.drop()
}

// close ends the transfer that is under way, and refuses new ones.
func (r *Receiver) close() {
	r.mu.Lock()
	in := r.mu.arriving
	r.mu.closed, r.mu.arriving = true, nil
	r.mu.Unlock()
	if in != nil {
		in.end(nodeerror.ErrStopped)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, in := range r.mu.complete {
		_ = CloseStore(in.Machine) // the next start removes it
	}
	clear(r.mu.complete)
}

// PositionOf returns the position of a snapshot.
func PositionOf(meta *raftpb.SnapshotMetadata) ident.Position {
	return ident.Position{Index: ident.Index(meta.GetIndex()), Term: ident.Term(meta.GetTerm())}
}
