package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
)

// transfer is a snapshot that is being received. It continues after its connection breaks. One
// connection at a time uses it, because there is only one of the class for each peer.
type transfer struct {
	from    ident.MemberID
	id      uint64
	sink    Sink
	first   uint64      // first chunk that the sink wanted
	whole   transferSum // chunks received since first
	started time.Time
	ended   bool        // Finish was called
	expiry  *time.Timer // runs while no connection uses the transfer; guarded by Transport.mu
}

var (
	errReplaced      = errors.New("the sender offers another snapshot")
	errResumeTimeout = errors.New("the sender did not come back to send the rest")
)

// snapshot receives a snapshot over the connection, or resumes an earlier transfer.
func (in *inbound) snapshot() error {
	r := in.reader(maxOfferBytes)
	frameKind, body, err := r.next(false)
	for err == nil && frameKind == frameKeepAlive {
		frameKind, body, err = r.next(false)
	}
	if err != nil {
		return err
	}
	if frameKind != frameOffer {
		return fmt.Errorf("%w: a frame of the kind %#x where a snapshot should be offered", errFrame, frameKind)
	}
	o, err := decodeOffer(body)
	if err != nil {
		return err
	}
	// The following steps may take long. Keep-alive frames show the sender that this member is alive.
	ctx, cancel := context.WithCancel(in.t.ctx)
	var helper sync.WaitGroup
	helper.Go(func() { sendKeepAlives(ctx, in.t.limits.ProbeInterval, in.writeFrame) })
	defer helper.Wait()
	defer cancel()

	in.p.metrics.snapshotsReceiving.WithLabelValues().Inc()
	defer in.p.metrics.snapshotsReceiving.WithLabelValues().Dec()
	tr, done, err := in.claim(o)
	switch {
	case done:
		return in.conclude(r, frame(frameDone))
	case err != nil:
		in.p.metrics.snapshotsFailed.WithLabelValues().Inc()
		in.t.log.Warn("a snapshot was refused", zap.Stringer("peer-id", in.p.id), zap.Uint64("snapshot", o.id), zap.Error(err))
		return in.conclude(r, failFrame(err))
	}
	r.max = MaxChunkBytes + chunkHeaderBytes
	final, err := in.chunks(r, tr)
	switch {
	case err == nil:
		in.finishTransfer(tr)
		in.p.metrics.snapshotsReceived.WithLabelValues().Inc()
		in.p.metrics.snapshotReceiveSeconds.WithLabelValues().Observe(time.Since(tr.started).Seconds())
		in.t.log.Info("a snapshot was received", zap.Stringer("peer-id", in.p.id), zap.Uint64("snapshot", tr.id),
			zap.Uint64("chunks", tr.whole.chunks), zap.Uint64("bytes", tr.whole.bytes), zap.Duration("took", time.Since(tr.started)))
		return in.conclude(r, frame(frameDone))
	case final:
		in.p.metrics.snapshotsFailed.WithLabelValues().Inc()
		in.t.log.Warn("a snapshot could not be received", zap.Stringer("peer-id", in.p.id), zap.Uint64("snapshot", tr.id), zap.Error(err))
		in.t.forgetTransfer(tr, err)
		return in.conclude(r, failFrame(err))
	}
	in.t.park(tr)
	return err
}

// conclude sends the last answer, and drops frames until the sender closes the connection. Closing it earlier could
// reset the connection, and the sender would miss the answer.
func (in *inbound) conclude(r *frameReader, answer []byte) error {
	_ = in.writeFrame(answer)
	r.max = MaxChunkBytes + chunkHeaderBytes
	_ = in.conn.SetReadDeadline(time.Now().Add(in.t.limits.DeadAfter))
	r.timeout = 0
	for {
		if _, _, err := r.next(true); err != nil {
			return nil
		}
	}
}

// claim returns the interrupted transfer that a snapshot's offer resumes, or
// begins a new one and aborts any other of this peer. done is true if this
// snapshot was received completely before.
func (in *inbound) claim(o offer) (tr *transfer, done bool, err error) {
	t := in.t
	t.mu.Lock()
	id, any := t.mu.finished[in.p.id]
	done = any && id == o.id
	tr = t.mu.transfers[in.p.id]
	if tr != nil && tr.expiry != nil {
		tr.expiry.Stop()
		tr.expiry = nil
	}
	if tr != nil && (done || tr.id != o.id) {
		delete(t.mu.transfers, in.p.id)
	}
	t.mu.Unlock()
	if tr != nil && (done || tr.id != o.id) {
		tr.sink.Abort(errReplaced)
		tr = nil
	}
	if done || tr != nil {
		return tr, done, nil
	}
	sink, err := t.handler.Snapshot(in.p.id, o.message, o.id)
	if err != nil {
		return nil, false, err
	}
	tr = &transfer{from: in.p.id, id: o.id, sink: sink, first: sink.Next(), started: time.Now()}
	t.log.Info("receiving a snapshot", zap.Stringer("peer-id", in.p.id), zap.Uint64("snapshot", o.id),
		zap.Uint64("bytes", o.size), zap.Uint64("first-chunk", tr.first))
	t.mu.Lock()
	t.mu.transfers[in.p.id] = tr
	t.mu.Unlock()
	return tr, false, nil
}

// chunks receives the rest of a snapshot, confirms each chunk, and verifies the
// checksum of the whole. final is true if the transfer has succeeded or failed
// for good, and false if it can resume on another connection.
func (in *inbound) chunks(r *frameReader, tr *transfer) (final bool, err error) {
	next := tr.sink.Next()
	if err := in.writeFrame(numbersFrame(frameNext, tr.first, next)); err != nil {
		return false, err
	}
	for {
		frameKind, body, err := r.next(true)
		if err != nil {
			return false, err
		}
		switch frameKind {
		case frameKeepAlive:
		case frameChunk:
			n, sum, chunk, err := decodeChunk(body)
			if err != nil {
				return false, err
			}
			if n != next {
				return false, fmt.Errorf("%w: chunk %d where chunk %d should be", errFrame, n, next)
			}
			if err := tr.sink.Write(n, chunk); err != nil {
				return true, fmt.Errorf("keep chunk %d: %w", n, err)
			}
			tr.whole.add(sum, len(chunk))
			if next++; tr.sink.Next() != next {
				return true, fmt.Errorf("the receiver wants chunk %d after chunk %d", tr.sink.Next(), n)
			}
			if err := in.writeFrame(numbersFrame(frameNext, tr.first, next)); err != nil {
				return false, err
			}
		case frameEnd:
			var count, bytes, sum uint64
			if err := decodeNumbers(body, &count, &bytes, &sum); err != nil {
				return false, err
			}
			if count != next || bytes != tr.whole.bytes || uint32(sum) != tr.whole.sum {
				return true, fmt.Errorf("the whole snapshot: %d chunks of %d with %d bytes of %d have arrived: %w",
					next, count, tr.whole.bytes, bytes, ErrCorrupt)
			}
			tr.ended = true
			if err := tr.sink.Finish(); err != nil {
				return true, fmt.Errorf("finish: %w", err)
			}
			return true, nil
		case frameFail:
			return true, fmt.Errorf("the sender has given up: %w", &RemoteError{string(body)})
		default:
			return false, fmt.Errorf("%w: a frame of the kind %#x on a connection for a snapshot", errFrame, frameKind)
		}
	}
}

// finishTransfer records that a transfer has finished, so that a repeated offer of it is answered with "done".
func (in *inbound) finishTransfer(tr *transfer) {
	in.t.mu.Lock()
	defer in.t.mu.Unlock()
	delete(in.t.mu.transfers, tr.from)
	in.t.mu.finished[tr.from] = tr.id
}

// forgetTransfer drops a transfer that has failed.
func (t *Transport) forgetTransfer(tr *transfer, why error) {
	t.mu.Lock()
	delete(t.mu.transfers, tr.from)
	t.mu.Unlock()
	if !tr.ended {
		tr.sink.Abort(why)
	}
}

// park keeps a transfer for a while after its connection broke, until its sender reconnects.
func (t *Transport) park(tr *transfer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		return // Close aborts it
	}
	t.log.Info("a snapshot transfer was interrupted; waiting for its sender", zap.Stringer("peer-id", tr.from), zap.Uint64("snapshot", tr.id), zap.Uint64("chunks", tr.whole.chunks))
	var expiry *time.Timer
	expiry = time.AfterFunc(t.limits.SnapshotResumeTimeout, func() {
		t.mu.Lock()
		if t.mu.closed || tr.expiry != expiry {
			t.mu.Unlock()
			return // a new connection uses the transfer, or Close aborts it
		}
		delete(t.mu.transfers, tr.from)
		t.work.Add(1)
		t.mu.Unlock()
		defer t.work.Done()
		if p := t.peer(tr.from); p != nil {
			p.metrics.snapshotsFailed.WithLabelValues().Inc()
		}
		tr.sink.Abort(errResumeTimeout)
	})
	tr.expiry = expiry
}

// abortTransfers aborts all unfinished transfers, after all goroutines of a closed Transport have ended.
func (t *Transport) abortTransfers(why error) {
	t.mu.Lock()
	left := t.mu.transfers
	t.mu.transfers = nil
	t.mu.Unlock()
	for _, tr := range left {
		if tr.expiry != nil {
			tr.expiry.Stop()
		}
		tr.sink.Abort(why)
	}
}
