package access

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// A Permit ends a long call when its caller loses a right that the call has used. Every streaming call has one, except
// those of stream handlers, and so has every unary call that waits for other clients. Handlers need not know of it:
// CheckPolicy, Authorise and ReadableSpans record in the permit of the context what they have allowed.
//
// A permit depends on the user, the password and the permissions. It does not depend on the token,
// which may expire during the call.
type Permit struct {
	c      *Control
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu struct {
		sync.Mutex
		used     bool           // something has been allowed
		login    *Login         // nil unless a password identified the caller
		admin    bool           // the root role was required
		reads    command.Spans  // the keys that were allowed to be read
		requests []any          // the other requests that were allowed
		checked  *auth.Snapshot // the users and roles that still allow all of it
		lost     error
	}
}

// permitKey is the key of a *Permit in the context of a call.
type permitKey struct{}

// permitOf returns the permit of a call, or nil.
func permitOf(ctx context.Context) *Permit {
	p, _ := ctx.Value(permitKey{}).(*Permit)
	return p
}

// NewPermit returns a permit for the call of ctx. The caller must close it.
func (c *Control) NewPermit(ctx context.Context) *Permit {
	p := &Permit{c: c}
	p.ctx, p.cancel = context.WithCancelCause(context.WithValue(ctx, permitKey{}, p))
	c.permits.add(p)
	return p
}

// PermitReading returns a permit for the caller of ctx to read the keys from key to end, as in a
// Range. The caller must close it. The error is a gRPC status.
func (c *Control) PermitReading(ctx context.Context, key, end []byte) (*Permit, error) {
	p := c.NewPermit(ctx)
	if _, err := Authorise(p.ctx, c, &auth.Read{Interval: command.NewInterval(key, end)}); err != nil {
		p.Close()
		return nil, rpcerror.Status(err)
	}
	return p, nil
}

// Context returns a context that ends with the call, and when the permit is lost.
func (p *Permit) Context() context.Context { return p.ctx }

// WithoutToken returns a context for further requests of the call, which stay valid when its token expires.
func WithoutToken(ctx context.Context) context.Context {
	p := permitOf(ctx)
	if p == nil {
		return ctx
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.login == nil {
		return ctx
	}
	return p.mu.login.Context(ctx)
}

// Close ends the permit and its context.
func (p *Permit) Close() {
	p.c.permits.remove(p)
	p.cancel(nil)
}

// Check returns a gRPC status, and cancels the call, if its caller has lost a right that the call has used. Data read
// before a successful Check may be sent, because changes of users and roles are published before keys that are written
// after them.
func (p *Permit) Check() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	users := p.c.node.Auth().Snapshot()
	if p.mu.lost == nil && p.mu.used && p.mu.checked != users {
		p.mu.checked = users
		if err := p.allowedBy(users); err != nil {
			p.mu.lost = rpcerror.Status(err)
			p.cancel(p.mu.lost)
		}
	}
	return p.mu.lost
}

// Explain returns the reason for the loss of the permit instead of err, which is the result of a
// handler that has seen its context end.
func (p *Permit) Explain(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && p.mu.lost != nil {
		return p.mu.lost
	}
	return err
}

// allowedBy returns an error unless users still allow everything that the call has been allowed so far. A caller who
// gave a password is checked by name, since the token may expire during the call. The caller holds mu.
func (p *Permit) allowedBy(users *auth.Snapshot) error {
	if !users.Enabled() {
		return nil
	}
	id := auth.Identity{Revision: users.Revision()}
	if l := p.mu.login; l != nil {
		if !l.valid(users) {
			return auth.ErrInvalidToken
		}
		id.Name = l.User
	} else {
		who, err := p.c.identifyAmong(p.ctx, users)
		if err != nil {
			return err
		}
		id = who.ID
	}
	if p.mu.admin {
		return users.AllowAdmin(id)
	}
	if err := users.AllowAnyUser(id); err != nil {
		return err
	}
	for _, span := range p.mu.reads {
		end := []byte(span.End)
		if span.Open {
			end = []byte{0}
		}
		if err := users.Allow(id, &auth.Read{Interval: command.NewInterval([]byte(span.Start), end)}, nil); err != nil {
			return err
		}
	}
	for _, request := range p.mu.requests {
		if err := users.Allow(id, request, nil); err != nil {
			return err
		}
	}
	return nil
}

// Record remembers a right that the call has used, so that the call can be ended when who loses it. allowed is a
// method's policy, key ranges to read, or an authorised request. It does nothing on a nil permit.
func (p *Permit) Record(who Caller, allowed any) {
	if p == nil {
		return
	}
	p.mu.Lock()
	if p.mu.login == nil && who.password {
		p.mu.login = &Login{who.ID.Name, who.Users.Revision()}
	}
	switch a := allowed.(type) {
	case Policy:
		p.mu.admin = p.mu.admin || a == Admin
	case command.Spans:
		p.mu.reads = append(p.mu.reads, a...).Normalize()
	case *command.Range:
		p.mu.reads = p.mu.reads.Add(a.Interval).Normalize()
	case *auth.Read:
		p.mu.reads = p.mu.reads.Add(a.Interval).Normalize()
	default:
		p.mu.requests = append(p.mu.requests, a)
	}
	if !p.mu.used {
		p.mu.used, p.mu.checked = true, who.Users
	} else if p.mu.checked != who.Users {
		p.mu.checked = nil // allowed by different snapshots of the users, so Check must verify all again
	}
	p.mu.Unlock()
	_ = p.Check() // users may have changed since who was identified; a loss ends the context
}

// permitInterval is how often permits are checked while their calls send nothing.
const permitInterval = 200 * time.Millisecond

// permits checks the open permits of a server when users or roles have changed. It has a goroutine
// only while there are permits.
type permits struct {
	mu   sync.Mutex
	open map[*Permit]struct{}
	stop chan struct{} // ends the goroutine
}

func (ps *permits) add(p *Permit) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.open) == 0 {
		ps.open, ps.stop = map[*Permit]struct{}{}, make(chan struct{})
		go ps.run(p.c, ps.stop)
	}
	ps.open[p] = struct{}{}
}

func (ps *permits) remove(p *Permit) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if _, ok := ps.open[p]; !ok {
		return
	}
	if delete(ps.open, p); len(ps.open) == 0 {
		close(ps.stop)
	}
}

// run checks the rights of all long calls again whenever users or roles have changed. So a call that sends nothing
// also ends when its caller loses a right.
func (ps *permits) run(c *Control, stop <-chan struct{}) {
	ticks := time.Tick(permitInterval)
	var seen *auth.Snapshot
	for {
		select {
		case <-stop:
			return
		case <-ticks:
		}
		users := c.node.Auth().Snapshot()
		if users == seen {
			continue
		}
		seen = users
		ps.mu.Lock()
		open := slices.Collect(maps.Keys(ps.open))
		ps.mu.Unlock()
		for _, p := range open {
			_ = p.Check() // a loss ends the permit's context
		}
	}
}

// ReadableSpans identifies the caller and returns the key ranges that the caller may read. It records them for a
// streaming call, so that the call ends if the caller loses that right.
func (c *Control) ReadableSpans(ctx context.Context) (Caller, command.Spans, error) {
	who, err := c.Identify(ctx)
	if err != nil {
		return Caller{}, nil, err
	}
	spans, err := who.Users.Readable(who.ID)
	if err == nil {
		permitOf(ctx).Record(who, spans)
	}
	return who, spans, err
}
