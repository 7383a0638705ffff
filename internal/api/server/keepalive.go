package server

import (
	"errors"
	"io"
	"sync"

	"holdfast/internal/api/access"
	"holdfast/internal/api/grpcserver"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// maxKeepAlives limits the unanswered keep-alives of a stream. At the limit, the server stops reading the stream.
const maxKeepAlives = 1024

// keepAlives is the state of a stream of Lease.LeaseKeepAlive. An answer promises that the renewal
// is in the log, except within lease.Grace, which a lease gets anyway. Answers come in the order of
// the requests, except that neither a lease whose end is being applied nor a renewal that is late or was lost on
// its way to the leader delays other answers. A lease that does not exist is answered with a TTL of 0,
// and the stream continues. An interim response is extra, and promises only its own TTL.
type keepAlives struct {
	notify  func() // called when take may return something new; must not block
	session bool   // the client gets interim responses: see interim.go
	mu      struct {
		sync.Mutex
		unanswered int                 // requests that were read and whose answers take has not returned
		answers    []keepAliveResponse // for the next call of take
		endErr     error               // the error that ends the stream; nil if there is none
		readDone   bool                // no more requests are read
	}
}

// keepAliveResponse is the answer to a keep-alive.
type keepAliveResponse struct {
	id       ident.LeaseID
	ttl      int64 // in seconds
	revision ident.Revision
}

// maxIdleAnswers is the largest capacity for answers that an idle stream keeps.
const maxIdleAnswers = 16

// serve renews the lease of a LeaseKeepAliveRequest if the caller may do so, and queues the answer. The leader
// answers at once for a lease that was renewed within lease.Grace (Fresh), because every lease gets that much extra
// time. Other renewals are batched for the log. The error is a gRPC status, and means that nothing was done.
func (k *keepAliveCall) serve(request []byte, f access.Freshness) error {
	if k.isOver() {
		return nil
	}
	id, _, err := command.DecodeLeaseKeepAlive(request)
	if err != nil {
		return rpcerror.Malformed(err)
	}
	if k.s.node.Auth().Snapshot().Enabled() {
		if err := k.s.Access.AuthoriseRenewal(k.call.Context(), f, id); err != nil {
			return rpcerror.Status(err)
		}
	}
	k.mu.Lock()
	k.mu.unanswered++
	alone := k.mu.unanswered == 1 // with earlier requests open, this one must wait for their answers
	k.mu.Unlock()
	// If other members could have ended the lease meanwhile, the renewal has to go through the log.
	if alone && k.s.node.Current() {
		now, leading := k.s.node.ClusterTime()
		if l, exists := k.s.node.Leases().Get(id); exists && leading && l.Fresh(now) {
			k.answer(keepAliveResponse{id, l.TTL, k.s.node.KV().Revision()})
			k.notify()
			return nil
		}
	}
	k.s.renewals.add(renewal{id: id, stream: &k.keepAlives})
	return nil
}

// appendKeepAliveResponse appends the fields of a LeaseKeepAliveResponse after its header.
func appendKeepAliveResponse(b []byte, a keepAliveResponse) []byte {
	return command.AppendNumber(command.AppendNumber(b, fieldLeaseID, int64(a.id)), fieldTTL, a.ttl)
}

// full reports whether the stream has reached maxKeepAlives.
func (k *keepAlives) full() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.unanswered >= maxKeepAlives
}

// isOver reports whether no more requests are read.
func (k *keepAlives) isOver() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.readDone
}

// answer queues an answer for take. The caller must call notify afterwards.
func (k *keepAlives) answer(a keepAliveResponse) {
	k.mu.Lock()
	k.mu.answers = append(k.mu.answers, a)
	k.mu.Unlock()
}

// answerAgain sends a response in addition to the one that each request gets.
func (k *keepAlives) answerAgain(a keepAliveResponse) {
	k.mu.Lock()
	k.mu.unanswered++
	k.mu.answers = append(k.mu.answers, a)
	k.mu.Unlock()
	k.notify()
}

// fail ends the stream with err, because a renewal was not made or its outcome is unknown.
func (k *keepAlives) fail(err error) {
	k.mu.Lock()
	k.mu.unanswered, k.mu.endErr, k.mu.readDone = 0, err, true
	k.mu.Unlock()
}

// finish stops reading requests, because of err. Requests that were read before are answered first.
func (k *keepAlives) finish(err error) {
	if errors.Is(err, io.EOF) {
		err = nil
	}
	k.mu.Lock()
	if !k.mu.readDone {
		k.mu.endErr, k.mu.readDone = err, true
	}
	k.mu.Unlock()
	k.notify()
}

// take returns the answers to send, and whether the stream ends after them. It reuses the memory of
// sent, which an earlier call returned.
func (k *keepAlives) take(sent []keepAliveResponse) (answers []keepAliveResponse, over bool, err error) {
	if cap(sent) > maxIdleAnswers {
		sent = nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	answers, k.mu.answers = k.mu.answers, sent[:0]
	k.mu.unanswered = max(k.mu.unanswered-len(answers), 0)
	return answers, k.mu.readDone && k.mu.unanswered == 0, k.mu.endErr
}

// keepAliveCall is a stream of keep-alives. The goroutine that reads the connection adds each request to the renewals
// of all streams. The goroutine that writes the connection encodes the answers.
type keepAliveCall struct {
	*eventStream
	keepAlives
	sent []keepAliveResponse // only Flush uses sent and head
	head []byte
}

// openKeepAlive returns the stream handler of a call of Lease.LeaseKeepAlive.
func (s *Server) openKeepAlive(a *eventStream) (grpcserver.StreamHandler, error) {
	k := &keepAliveCall{eventStream: a}
	k.notify, k.session = a.call.Ready, isSession(a.call.Context())
	a.move = func() { a.finish(errStreamMoves) }
	return k, nil
}

// Receive renews a lease. A refused request ends the stream, and requests after it are ignored. The
// client may send more once its requests are answered.
func (k *keepAliveCall) Receive(request []byte) {
	defer k.s.recoverPanic(k.m.full)
	k.received(request)
	if k.waits() || k.serve(request, access.AsApplied) != nil {
		k.later(func() {
			if err := k.serve(request, access.Current); err != nil {
				k.keepAlives.finish(err)
			}
		})
	}
}

// End ends the stream after all its requests are answered.
func (k *keepAliveCall) End(why error) { k.later(func() { k.keepAlives.finish(why) }) }

// Flush sends the queued keep-alive responses. It then ends the stream if that is due, or else lets the client send
// more requests, unless too many are unanswered.
func (k *keepAliveCall) Flush() {
	defer k.s.recoverPanic(k.m.full)
	var over bool
	var err error
	k.sent, over, err = k.take(k.sent)
	term := uint64(k.s.node.Status().Term)
	for _, a := range k.sent {
		k.head = appendKeepAliveResponse(k.s.header.append(k.head[:0], int64(a.revision), term), a)
		k.send(k.head)
	}
	if over {
		k.eventStream.finish(err)
		return
	}
	if !k.full() { // otherwise Flush does it after the next answers
		k.grantCredit()
	}
}
