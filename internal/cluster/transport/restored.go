package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"holdfast/internal/lib/ident"
)

// A restore gives a member its old id and a new incarnation. To a peer with data from before the restore, it looks like
// a member that has lost its data. This file has the rules that keep such a peer from harming it (P10).

// staleAdvice says what to do with a member that was left out of a restore.
const staleAdvice = "if the restore was intended, stop the member with the old data, move that data away, " +
	"and restore it like the others"

// ErrRestoredAlone accompanies a refusal that stops this restored member.
var ErrRestoredAlone = errors.New("this member was restored beside a cluster that has a quorum")

// disputeError is a refusal of this restored member by a peer that may have data from before the restore. It counts as
// ErrOtherFounding, which stops nobody.
type disputeError struct {
	peer  ident.MemberID
	claim error // wraps ErrDataLost or ErrRemoved
}

func (e *disputeError) Error() string {
	return fmt.Sprintf("this member was restored, and member %v has data from before that; %s", e.peer, staleAdvice)
}

func (e *disputeError) Unwrap() error { return ErrOtherFounding }

// restoredPeerError is what the other side of a disputeError sees.
type restoredPeerError struct{ peer ident.MemberID }

func (e *restoredPeerError) Error() string {
	return fmt.Sprintf("member %v was restored, and this member has data from before that; %s", e.peer, staleAdvice)
}

// Unwrap includes ErrPeerDataLost, so that the peer is told. It has to stop if this member has a quorum.
func (e *restoredPeerError) Unwrap() []error { return []error{ErrOtherFounding, ErrPeerDataLost} }

// firstStatesDiffer reports whether one member was restored and the other has bootstrapped empty. Raft cannot see that,
// because the first state is not in the log. They would apply the same entries to different stores.
func firstStatesDiffer(a, b Hello) bool {
	return a.Restored && b.BeganEmpty || a.BeganEmpty && b.Restored
}

// firstStateError is the refusal for firstStatesDiffer. It stops nobody, and neither side records the other. So the
// restored data stays as it is, and the empty member is accepted after its own restore.
type firstStateError struct {
	peer         ident.MemberID
	peerRestored bool
}

func (e *firstStateError) Error() string {
	const advice = "if the restore was intended, restore all members from the same snapshot"
	if e.peerRestored {
		return fmt.Sprintf("member %v was restored, but this member began empty: %s", e.peer, advice)
	}
	return fmt.Sprintf("this member was restored, but member %v began empty: %s", e.peer, advice)
}

func (e *firstStateError) Unwrap() error { return ErrOtherFounding }

// historyError is the refusal of two members with different Hello.Recovery. A hello does not tell whether one history
// has replaced the other, so the refusal itself stops nobody.
type historyError struct{ peer ident.MemberID }

func (e *historyError) Error() string {
	return fmt.Sprintf("member %v has another history of this cluster, because of \"holdfast recover\"", e.peer)
}

func (e *historyError) Unwrap() error { return ErrOtherFounding }

// dispute returns a disputeError if this member was restored and a peer's refusal would stop it. It returns any other
// refusal unchanged. A removal is not disputed if the two directories have met, because they share their history.
func (t *Transport) dispute(peer ident.MemberID, incarnation uint64, refusal error) error {
	removedByStranger := errors.Is(refusal, ErrRemoved) && t.Met(peer) != incarnation
	if t.config.Hello.Restored && (removedByStranger || errors.Is(refusal, ErrDataLost)) {
		return &disputeError{peer, refusal}
	}
	return refusal
}

// settle tells the handler of a disputed refusal if this member must yield to the peer at urls.
// A peer with another history is passed to Config.OtherHistory. It ignores other errors.
func (t *Transport) settle(err error, urls []string) {
	if _, differs := errors.AsType[*historyError](err); differs && t.config.OtherHistory != nil {
		t.config.OtherHistory(t.ctx, urls)
	}
	if d, ok := errors.AsType[*disputeError](err); ok && t.config.MustYield(t.ctx, urls) {
		t.handler.Refused(d.peer, fmt.Errorf("%w: %w", ErrRestoredAlone, d.claim))
	}
}

// awaitsAcceptance reports whether the sender of h must accept this member before it is recorded. Its first hello does
// not say whether it will. If a stale directory were recorded, its member would be refused after its own restore.
// The sender of a reverse connection has accepted this member on an earlier connection.
func (t *Transport) awaitsAcceptance(h hello) bool {
	return t.config.Hello.Restored && t.Met(h.from) == 0 && !h.reverse
}

// awaitAcceptance waits for the first byte after the hellos, and returns a connection that still delivers it. A peer of
// any release sends a frame at once if it accepts this member, and otherwise closes the connection.
func (t *Transport) awaitAcceptance(conn net.Conn) (net.Conn, error) {
	stop := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(t.readTimeout())) // the peer first writes this member's incarnation to its disk
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return conn, err
	}
	return &peekedConn{conn, io.MultiReader(bytes.NewReader(first), conn)}, nil
}

// peekedConn is a connection whose first bytes were read ahead.
type peekedConn struct {
	net.Conn
	all io.Reader
}

func (c *peekedConn) Read(b []byte) (int, error) { return c.all.Read(b) }
