package transfer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/ident"
)

// A snapshot that did not arrive completely leaves its tables in the directory of its store. The
// next snapshot is built in the same directory, whatever its sender and position. The sender asks
// which pieces are already there and sends only what differs (see snapshot.Source.Compare).

// unfinishedTTL is how long such a directory is kept for the next snapshot. A member that has
// caught up from the log gets none.
const unfinishedTTL = time.Hour

// nextDir returns a directory for a new store: the one that an incomplete snapshot has left, with its
// contents, or an empty one.
func (st *SideStores) nextDir() (name, path string, left *snapshot.Partial, err error) {
	u := &st.unfinished
	u.Lock()
	name, u.name = u.name, ""
	u.Unlock()
	defer st.dir.lock()()
	if name != "" {
		path = st.dir.Dir.PathOf(name)
	} else if name, path, err = st.dir.Dir.NextStoreDir(); err != nil {
		return "", "", nil, err
	}
	if left, err = snapshot.FindPartial(st.fs, path); err != nil {
		st.Retire(name, nil)
		return "", "", nil, err
	}
	if bytes := left.Bytes(); bytes > 0 {
		st.c.Logger.Info("resuming a partly received snapshot", zap.String("store", name), zap.Uint64("bytes", bytes))
	}
	return name, path, left, nil
}

// keepUnfinished keeps a directory for the next snapshot. It replaces the one that was kept before.
func (st *SideStores) keepUnfinished(name string) {
	u := &st.unfinished
	u.Lock()
	defer u.Unlock()
	if u.name != "" && u.name != name {
		st.Retire(u.name, nil)
	}
	u.name, u.since = name, st.c.Clock.Now()
}

// RemoveUnfinished removes the directory that is kept for the next snapshot, if there is one.
func (st *SideStores) RemoveUnfinished() { st.keepUnfinished("") }

// expireUnfinished removes that directory when it is too old or the disk is short of space.
func (st *SideStores) expireUnfinished() {
	u := &st.unfinished
	u.Lock()
	due := u.name != "" && (st.c.Clock.Now()-u.since > unfinishedTTL || st.c.Space().DiskFull)
	u.Unlock()
	if due {
		st.RemoveUnfinished()
	}
}

// CallPieces is the peer call by which the sender of a snapshot asks which pieces the receiver
// already has. The request is the version of the format (1 byte: 1), the id of the snapshot (8
// bytes, big endian), and the key after which the pieces are wanted (empty: from the beginning).
// The answer is encoded by snapshot.AppendPieces, and is empty if there are no more.
const CallPieces = "snapshot-pieces"

const (
	callPiecesVersion = 1
	// piecesTimeout is how long the receiver may take to read and list its pieces. piecesAttempts
	// is how often it is asked.
	piecesTimeout  = 30 * time.Second
	piecesAttempts = 3
)

// AnswerPieces tells the sender of the arriving snapshot which parts of it this
// member has kept from an interrupted transfer. The request has a version (1
// byte), the snapshot's id (8), and the key after which to list.
func (r *Receiver) AnswerPieces(from ident.MemberID, request []byte) ([]byte, error) {
	if len(request) < 9 || request[0] != callPiecesVersion {
		return nil, errors.New("this version does not understand the request for the pieces of a snapshot")
	}
	r.mu.Lock()
	in := r.mu.arriving
	r.mu.Unlock()
	if in == nil || in.from != from || in.id != binary.BigEndian.Uint64(request[1:]) {
		return nil, fmt.Errorf("no snapshot of member %v is arriving here", from)
	}
	var after []byte
	if len(request) > 9 {
		after = request[9:]
	}
	in.mu.Lock()
	remains := in.mu.partial
	in.mu.Unlock()
	if remains == nil {
		return nil, errSnapshotReplaced
	}
	pieces, err := remains.Pieces(after)
	return snapshot.AppendPieces(nil, pieces), err
}

// Progress is the progress of a snapshot that this member receives.
type Progress struct {
	From  ident.MemberID
	Bytes uint64 // of keys and values received so far
	Of    uint64 // approximate size of the sender's store on disk; 0 while it is unknown
}

// Progress returns the progress of the snapshot that is being received, if there is one.
func (r *Receiver) Progress() (Progress, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	in := r.mu.arriving
	if in == nil {
		return Progress{}, false
	}
	return Progress{in.from, in.arrived.Load(), in.expected.Load()}, true
}
