package server

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
)

// renewals collects the keep-alives of all streams. Those that arrive while a command is in progress go into the next
// command. So the cost of a keep-alive falls as their number rises. The next command waits for at most renewalWait, so
// a keep-alive that arrives before the deadline of its lease is proposed before the expiry, however slow the log is.
// Commands are answered in the order of their results, so one that is lost on its way to the leader delays no other.
type renewals struct {
	s                        *Server
	relayWorked, relayFailed atomic.Int64 // the last times, in Unix nanoseconds
	mu                       struct {
		sync.Mutex
		waiting   []renewal
		busy      bool            // run is running
		decided   []*renewCommand // commands whose results the streams have not got yet
		answering bool            // answerDecided is running
	}
}

// renewCommand is the node.Caller of a command that renews leases.
type renewCommand struct {
	r       *renewals
	list    []renewal
	request renewRequest
	began   time.Time
	decided atomic.Bool   // OnResult was called, by the node or by relay
	done    chan struct{} // closed when the streams have the result
	reply   machine.Reply
	err     error // a gRPC status
}

// renewal is a keep-alive that was authorised, with the stream that it came from.
type renewal struct {
	id     ident.LeaseID
	stream *keepAlives // nil if the renewal follows a late response, so that nobody waits for it
	tries  int         // how often the reply was machine.Undecided or too late
}

// maxRenewals limits the leases that one command renews.
const maxRenewals = 4096

const (
	// renewalWait is how long keep-alives wait for the previous command at most.
	renewalWait = time.Duration(lease.Grace / 2)
	// A keep-alive whose reply was machine.Undecided is proposed again after undecidedPause. After
	// undecidedTries its stream ends with a timeout.
	undecidedPause = 100 * time.Millisecond
	undecidedTries = 600
)

// add queues renewals.
func (r *renewals) add(list ...renewal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.waiting = append(r.mu.waiting, list...)
	if !r.mu.busy {
		r.mu.busy = true
		go r.run()
	}
}

// run proposes the queued keep-alives in batches until the queue is empty. After each round it waits for the result,
// but at most renewalWait, so that keep-alives that arrive meanwhile share the next command.
func (r *renewals) run() {
	defer r.s.recoverPanic(pb.Lease_LeaseKeepAlive_FullMethodName)
	timer := time.NewTimer(renewalWait)
	defer timer.Stop()
	for {
		r.mu.Lock()
		list := r.mu.waiting
		r.mu.waiting, r.mu.busy = nil, len(list) > 0
		r.mu.Unlock()
		if len(list) == 0 {
			return
		}
		var round []*renewCommand
		for len(list) > 0 {
			n := batchLength(list, maxRenewals)
			round, list = append(round, r.propose(list[:n])), list[n:]
		}
		timer.Reset(renewalWait)
		select {
		case <-round[len(round)-1].done:
		case <-timer.C:
			for _, c := range round {
				go c.relayIfDelayed()
				go c.sendInterim()
			}
		}
	}
}

// batchLength returns how many keep-alives from the start of list renew at most maxLeases leases. Consecutive
// keep-alives of one lease count as one renewal, so that a client that sends them without pause does not delay the
// others.
func batchLength(list []renewal, maxLeases int) int {
	for i := range list {
		if startsNewLease(list, i) {
			if maxLeases == 0 {
				return i
			}
			maxLeases--
		}
	}
	return len(list)
}

// startsNewLease reports whether a keep-alive is for another lease than the one before it.
func startsNewLease(list []renewal, i int) bool { return i == 0 || list[i].id != list[i-1].id }

// propose proposes the renewal of the leases. Each request was authorised when it arrived.
func (r *renewals) propose(list []renewal) *renewCommand {
	renew := renewRequest{AuthRevision: r.s.node.Auth().Snapshot().Stamp(), IDs: make([]ident.LeaseID, 0, min(len(list), maxRenewals))}
	for i := range list {
		if startsNewLease(list, i) {
			renew.IDs = append(renew.IDs, list[i].id)
		}
	}
	c := &renewCommand{r: r, list: list, request: renew, began: time.Now(), done: make(chan struct{})}
	r.s.node.ProposeAsync(c, renew.command())
	return c
}

// Canceled is always false: the command serves many clients.
func (c *renewCommand) Canceled() bool { return false }

// OnResult queues the first result. Another goroutine passes it to the streams, which may be thousands.
func (c *renewCommand) OnResult(reply machine.Reply, err error, _ bool) {
	if c.decided.Swap(true) {
		return
	}
	c.reply, c.err = reply, rpcerror.Outcome(reply, err)
	r := c.r
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.decided = append(r.mu.decided, c)
	if !r.mu.answering {
		r.mu.answering = true
		go r.answerDecided()
	}
}

// answerDecided passes results to the streams until none is left.
func (r *renewals) answerDecided() {
	defer r.s.recoverPanic(pb.Lease_LeaseKeepAlive_FullMethodName)
	for {
		r.mu.Lock()
		decided := r.mu.decided
		r.mu.decided, r.mu.answering = nil, len(decided) > 0
		r.mu.Unlock()
		if len(decided) == 0 {
			return
		}
		for _, c := range decided {
			r.answer(c.list, c.reply, time.Since(c.began), c.err)
			close(c.done)
		}
	}
}

// answer passes the result of one command to the streams. The reply has a varint TTL for each lease. machine.Undecided
// in its place means that the lease depends on a command not applied yet, so it is renewed again later.
// If the command took long, its leases are renewed again at once: see late.go.
func (r *renewals) answer(list []renewal, reply machine.Reply, took time.Duration, err error) {
	var again, late []renewal
	ttls, ttl := reply.Body, uint64(0)
	for i, a := range list {
		if startsNewLease(list, i) {
			var n int
			ttl, n = binary.Uvarint(ttls)
			ttls = ttls[max(n, 0):]
		}
		switch {
		case a.stream == nil:
		case err != nil:
			a.stream.fail(err)
		case ttl == machine.Undecided && a.tries < undecidedTries:
			again = append(again, renewal{a.id, a.stream, a.tries + 1})
		case ttl == machine.Undecided:
			a.stream.fail(rpcerror.ProposalFailed(node.ErrTimeout))
		case ttl != 0 && tooLate(took, int64(ttl)) && a.tries < maxLateTries:
			late = append(late, renewal{a.id, a.stream, a.tries + 1})
		default:
			if ttl != 0 && took > promptResponse {
				late = append(late, renewal{id: a.id})
			}
			a.stream.answer(keepAliveResponse{a.id, int64(ttl), reply.Revision})
		}
	}
	if len(late) > 0 {
		r.add(late...)
	}
	for i, a := range list {
		if a.stream != nil && (i == 0 || list[i-1].stream != a.stream) { // one call for each run of answers is enough
			a.stream.notify()
		}
	}
	if len(again) > 0 {
		time.AfterFunc(undecidedPause, func() { r.add(again...) })
	}
}
