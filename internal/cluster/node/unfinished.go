package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/clock"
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
func (st *stores) nextDir() (name, path string, left *snapshot.Partial, err error) {
	u := &st.unfinished
	u.Lock()
	name, u.name = u.name, ""
	u.Unlock()
	defer st.node.Stores.lock()()
	if name != "" {
		path = st.node.Stores.Dir.PathOf(name)
	} else if name, path, err = st.node.Stores.Dir.NextStoreDir(); err != nil {
		return "", "", nil, err
	}
	if left, err = snapshot.FindPartial(st.node.FS, path); err != nil {
		st.retire(name, nil)
		return "", "", nil, err
	}
	if bytes := left.Bytes(); bytes > 0 {
		st.node.Logger.Info("resuming a partly received snapshot", zap.String("store", name), zap.Uint64("bytes", bytes))
	}
	return name, path, left, nil
}

// keepUnfinished keeps a directory for the next snapshot. It replaces the one that was kept before.
func (st *stores) keepUnfinished(name string) {
	u := &st.unfinished
	u.Lock()
	before := u.name
	u.name, u.since = name, st.node.now()
	u.Unlock()
	if before != "" && before != name {
		st.retire(before, nil)
	}
}

// removeUnfinished removes the directory that is kept for the next snapshot, if there is one.
func (st *stores) removeUnfinished() { st.keepUnfinished("") }

// expireUnfinished removes that directory when it is too old or the disk is short of space.
func (st *stores) expireUnfinished() {
	u := &st.unfinished
	u.Lock()
	due := u.name != "" && (st.node.now()-u.since > unfinishedTTL || st.node.Space.Verdict().DiskFull)
	u.Unlock()
	if due {
		st.removeUnfinished()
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

// askPieces asks the receiver of a snapshot which parts of it (pieces) after a
// key it has kept from an interrupted transfer, so that they need not be sent
// again. A receiver that refuses the call, as an older release does, has none.
func (s *Snapshots) askPieces(to ident.MemberID, id uint64, after []byte) ([]snapshot.Piece, error) {
	request := append(binary.BigEndian.AppendUint64([]byte{callPiecesVersion}, id), after...)
	var err error
	for range piecesAttempts {
		ctx, cancel := context.WithTimeout(context.Background(), piecesTimeout)
		var answer []byte
		answer, err = s.node.Transport.Call(ctx, to, CallPieces, request)
		cancel()
		if err == nil {
			return snapshot.DecodePieces(answer, after)
		}
		if _, refused := errors.AsType[*transport.RemoteError](err); refused {
			return nil, nil
		}
		_ = clock.Sleep(s.node.life, s.node.Clock, time.Second) // a member that stops tries again at once
	}
	return nil, err
}

// answerPieces tells the sender of the arriving snapshot which parts of it this
// member has kept from an interrupted transfer. The request has a version (1
// byte), the snapshot's id (8), and the key after which to list.
func (s *Snapshots) answerPieces(from ident.MemberID, request []byte) ([]byte, error) {
	if len(request) < 9 || request[0] != callPiecesVersion {
		return nil, errors.New("this version does not understand the request for the pieces of a snapshot")
	}
	s.mu.Lock()
	in := s.mu.arriving
	s.mu.Unlock()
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

// SnapshotProgress is the progress of a snapshot that this member receives.
type SnapshotProgress struct {
	From  ident.MemberID
	Bytes uint64 // of keys and values received so far
	Of    uint64 // approximate size of the sender's store on disk; 0 while it is unknown
}

// Progress returns the progress of the snapshot that is being received, if there is one.
func (s *Snapshots) Progress() (SnapshotProgress, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.mu.arriving
	if in == nil {
		return SnapshotProgress{}, false
	}
	return SnapshotProgress{in.from, in.arrived.Load(), in.expected.Load()}, true
}
