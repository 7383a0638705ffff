package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/lib/listener"
	"holdfast/internal/lib/metric"
	"holdfast/internal/lib/wakeup"
)

// Transport connects a member to the others. Any goroutine may call its methods.
type Transport struct {
	config     Config
	limits     Limits
	self       ident.MemberID
	log        *zap.Logger
	notifier   *notifier
	pace       *rate.Limiter
	rejections listener.RejectionLog
	http       *httpServer

	incarnations incarnations

	ctx    context.Context // ends at Close
	cancel context.CancelFunc
	work   sync.WaitGroup

	handler Handler
	peers   atomic.Pointer[map[ident.MemberID]*peer] // replaced as a whole, under mu

	send struct {
		sync.Mutex
		touched []*messageLink // links of the current Send; empty between calls
	}

	mu struct {
		sync.Mutex
		closed    bool
		urls      []string // own peer URLs
		removed   []ident.MemberID
		inbound   map[inboundKey]*inbound
		transfers map[ident.MemberID]*transfer
		finished  map[ident.MemberID]uint64 // last snapshot received from each member
	}
}

// New returns a Transport that does nothing until SetHandler is called.
func New(c Config) *Transport {
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	if c.Wall == nil {
		c.Wall = time.Now
	}
	t := &Transport{
		config:   c,
		limits:   c.Limits.withDefaults(),
		self:     c.Identity.Member,
		log:      cmp.Or(c.Logger, zap.NewNop()),
		notifier: newNotifier(),
		pace:     newPace(c.SnapshotBytesPerSecond),
	}
	t.incarnations.persist = c.KeepIncarnations
	t.incarnations.known.Store(&c.Incarnations)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.rejections.Period = time.Minute
	t.http = newHTTPServer(t)
	t.peers.Store(&map[ident.MemberID]*peer{})
	t.mu.urls = c.URLs
	t.mu.inbound = map[inboundKey]*inbound{}
	t.mu.transfers = map[ident.MemberID]*transfer{}
	t.mu.finished = map[ident.MemberID]uint64{}
	if c.Registerer != nil {
		metric.Collect(c.Registerer, t.reportMetrics)
	}
	return t
}

// SetHandler sets the handler and begins to notify it. It must be called once, before SetPeers, Serve and Send.
func (t *Transport) SetHandler(h Handler) {
	invariant.Check(h != nil && t.handler == nil, "the peer transport gets one handler")
	t.handler = h
	t.work.Go(func() { t.notifier.run(t.ctx, h) })
}

// SetPeers sets the members to connect to, and the removed members to refuse. Both lists are
// complete. A peer that is missing from the new list is forgotten after a short time for its queued
// messages. The list may include this member. Calling SetPeers with unchanged lists has no effect.
func (t *Transport) SetPeers(peers []Peer, removed []ident.MemberID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		return
	}
	next := maps.Clone(*t.peers.Load())
	named := map[ident.MemberID]bool{}
	t.mu.removed = slices.Clone(removed)
	for _, p := range peers {
		if p.ID == t.self {
			if len(p.URLs) > 0 {
				t.mu.urls = slices.Clone(p.URLs)
			}
			continue
		}
		if slices.Contains(t.mu.removed, p.ID) {
			continue
		}
		named[p.ID] = true
		if known := next[p.ID]; known != nil {
			known.update(p.URLs)
		} else {
			next[p.ID] = t.newPeer(p.ID, p.URLs, false)
		}
	}
	for id, p := range next {
		if named[id] || p.unlisted && !slices.Contains(t.mu.removed, id) {
			continue
		}
		delete(next, id)
		p.drainAndClose(func() { t.closeInbound(id) })
	}
	t.peers.Store(&next)
}

// closeInbound closes the connections opened by a member that is no peer any more.
func (t *Transport) closeInbound(id ident.MemberID) {
	t.mu.Lock()
	removed := slices.Contains(t.mu.removed, id)
	var open []*inbound
	for key, in := range t.mu.inbound {
		if key.from == id && (*t.peers.Load())[id] == nil {
			open = append(open, in)
		}
	}
	t.mu.Unlock()
	for _, in := range open {
		if removed {
			in.writeFrame(frame(frameBye, byte(statusRemoved)))
		}
		_ = in.conn.Close()
	}
}

// peerForHello returns the peer that has sent h. If SetPeers has not named it, it becomes an
// unlisted peer, so that it can be answered: it may have been added while this member was away
// (Raft thesis, section 4.2.1). It returns nil if there are too many unlisted peers.
func (t *Transport) peerForHello(h hello) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := (*t.peers.Load())[h.from]; p != nil || t.mu.closed || slices.Contains(t.mu.removed, h.from) {
		return p
	}
	unlisted := 0
	for _, p := range *t.peers.Load() {
		if p.unlisted {
			unlisted++
		}
	}
	if unlisted >= t.limits.MaxUnlistedPeers {
		return nil
	}
	next := maps.Clone(*t.peers.Load())
	p := t.newPeer(h.from, h.urls, true)
	next[h.from] = p
	t.peers.Store(&next)
	t.log.Info("a member that is not known yet has connected", zap.Stringer("peer-id", h.from), zap.Strings("urls", h.urls))
	return p
}

// expireUnlisted forgets an unlisted peer that was disconnected for too long.
func (t *Transport) expireUnlisted(p *peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if (*t.peers.Load())[p.id] != p || !p.isExpired() {
		return
	}
	next := maps.Clone(*t.peers.Load())
	delete(next, p.id)
	t.peers.Store(&next)
	p.cancel()
}

// Send sends messages to the members that they name. It does not block and cannot fail.
// Messages to this member or to an unknown member are dropped; forwards among them are reported as
// unsent. Raft messages that stay within a member, and MsgSnap, are not allowed.
func (t *Transport) Send(ms []Message) {
	for i := range ms {
		m := &ms[i]
		if m.Kind == KindRaft && !isPeerMessage(m.Raft.GetType()) {
			invariant.Check(false, "a raft message of the type %v was given to Send", m.Raft.GetType())
		}
	}
	peers := *t.peers.Load()
	t.send.Lock()
	defer t.send.Unlock()
	for i := range ms {
		m := &ms[i]
		p := peers[m.To]
		if p == nil {
			t.notifier.dropped(*m)
			continue
		}
		l := p.link(m.Class())
		if len(m.Raft.GetEntries()) > maxFrameEntries || m.Size() > t.limits.MaxMessageBytes {
			t.log.Error("dropped a message that exceeds the size limit for peer messages",
				zap.Stringer("peer-id", m.To), zap.Stringer("kind", m.Kind), zap.Int("bytes", m.Size()))
			l.drop(*m)
			continue
		}
		if !l.queued.touched {
			// Only the holder of send locks several queues at a time. The locks keep the writers
			// from splitting the messages of this Send over several writes.
			l.queued.Lock()
			l.queued.touched = true
			t.send.touched = append(t.send.touched, l)
		}
		l.push(m)
	}
	for i, l := range t.send.touched {
		l.queued.touched = false
		l.queued.closeSend()
		l.queued.Unlock()
		wakeup.Signal(l.wake)
		t.send.touched[i] = nil
	}
	t.send.touched = t.send.touched[:0]
}

func (t *Transport) peer(id ident.MemberID) *peer { return (*t.peers.Load())[id] }

// Active reports whether a peer is connected in both directions and answers probes, and since when.
func (t *Transport) Active(id ident.MemberID) (since time.Time, ok bool) {
	if p := t.peer(id); p != nil {
		return p.activeSince()
	}
	return time.Time{}, false
}

// Heard returns when a peer last answered a probe, or the zero time if it has not since the start.
func (t *Transport) Heard(id ident.MemberID) time.Time {
	p := t.peer(id)
	if p == nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.heard
}

// Hello returns the versions that a peer sent when it last connected, in either direction.
func (t *Transport) Hello(id ident.MemberID) (h Hello, ok bool) {
	p := t.peer(id)
	if p == nil {
		return Hello{}, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.hello, p.mu.hasHello
}

// ClockOffset returns how far the wall clock of a peer is ahead of this member's, and the round trip of the probe that
// measured it. The error of the offset is at most half the round trip. ok is false if there is no measurement.
func (t *Transport) ClockOffset(id ident.MemberID) (offset, roundTrip time.Duration, ok bool) {
	p := t.peer(id)
	if p == nil {
		return 0, 0, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	best, ok := p.mu.clock.best()
	return best.offset, best.roundTrip, ok
}

// RoundTrip returns the shortest round trip of the last probes to a peer, which leaves out passing congestion. It is 0
// if there is no measurement.
func (t *Transport) RoundTrip(id ident.MemberID) time.Duration {
	_, roundTrip, _ := t.ClockOffset(id)
	return roundTrip
}

// Close closes all connections and the served listeners, and waits for the goroutines. Queued
// messages are dropped. The Handler must not call Close.
func (t *Transport) Close() {
	t.mu.Lock()
	t.mu.closed = true
	t.cancel()
	open := slices.Collect(maps.Values(t.mu.inbound))
	t.mu.Unlock()
	for _, in := range open {
		_ = in.conn.Close()
	}
	_ = t.http.server.Close()
	t.work.Wait()
	t.abortTransfers(ErrClosed)
}

// Serve accepts the connections of peers from l until Close, and closes l. They use TLS with the
// settings secure, which may be nil. If plain is true, connections without TLS are accepted too.
// Serve also answers HTTP/1.1 requests. It returns the error of l, and nil after Close.
func (t *Transport) Serve(l net.Listener, secure *tls.Config, plain bool) error {
	t.mu.Lock()
	if t.mu.closed {
		t.mu.Unlock()
		_ = l.Close()
		return nil
	}
	t.work.Add(1)
	t.mu.Unlock()
	defer t.work.Done()
	port := t.newPort(l, secure, plain)
	defer context.AfterFunc(t.ctx, port.Close)()
	t.work.Go(func() { _ = t.http.server.Serve(port.HTTP1()) })
	return port.Run()
}
