package command

import (
	"context"

	"holdfast/internal/lib/codec"
)

// Caller says where a request came from. It is only for the audit and the history, and never
// affects the result of a command.
type Caller struct {
	User        string // the authenticated user; "" without authentication
	Certificate string // the common name in the client's verified certificate, if it sent one
	Address     string // of the client's connection; "" if a member acted on its own
	// Through is "gateway" for a request as JSON over HTTP. Proxies do not pass on the client's
	// address, so Address is then that of the proxy.
	Through string
}

type callerKey struct{}

// WithCaller returns a context whose commands carry c as their caller.
func WithCaller(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerIn returns the Caller of a context, or nil.
func CallerIn(ctx context.Context) *Caller {
	c, _ := ctx.Value(callerKey{}).(*Caller)
	return c
}

// AppendCaller appends c: each string as its length (uvarint) and its bytes.
func AppendCaller(dst []byte, c *Caller) []byte {
	for _, s := range [...]string{c.User, c.Certificate, c.Address, c.Through} {
		dst = codec.AppendSpan(dst, s)
	}
	return dst
}

// ReadCaller reads what AppendCaller writes.
func ReadCaller(r *codec.Reader) Caller {
	return Caller{User: string(r.Span()), Certificate: string(r.Span()), Address: string(r.Span()), Through: string(r.Span())}
}

// maxRecentCallers is how many callers an entry can refer back to.
const maxRecentCallers = 16

// recentCallers are the last callers that an entry has named. A command refers to one of them by
// its distance from the end, counted from 1. A 0 is followed by a new caller.
type recentCallers struct {
	ring  [maxRecentCallers]*Caller
	count int
}

func (r *recentCallers) add(c *Caller) {
	r.ring[r.count%maxRecentCallers] = c
	r.count++
}

// back returns the caller that was named so many callers ago, from 1, or nil.
func (r *recentCallers) back(n int) *Caller {
	if n < 1 || n > min(r.count, maxRecentCallers) {
		return nil
	}
	return r.ring[(r.count-n)%maxRecentCallers]
}

// noCaller is the caller of the commands that members propose on their own.
var noCaller Caller

// append appends who sent a command. One of the last callers of the same entry is written as a byte with its distance
// from the end, from 1. Any other is written as a 0 and its fields.
func (r *recentCallers) append(dst []byte, c *Command) []byte {
	caller := c.Caller
	switch {
	case caller == nil && c.User == "":
		caller = &noCaller
	case caller == nil:
		caller = &Caller{User: c.User}
	case caller.User != c.User: // the user decides about permissions, so Command.User takes precedence
		other := *caller
		other.User = c.User
		caller = &other
	}
	for n := 1; n <= min(r.count, maxRecentCallers); n++ {
		if r.back(n) == caller {
			return append(dst, byte(n))
		}
	}
	r.add(caller)
	return AppendCaller(append(dst, 0), caller)
}

// read reads who sent a command: a 0 and the fields of a new caller, or the distance back to one that the entry has
// named before. A distance that is too large fails the reader.
func (r *recentCallers) read(from *codec.Reader) *Caller {
	n := from.Byte()
	if n == 0 {
		c := ReadCaller(from)
		r.add(&c)
		return &c
	}
	c := r.back(int(n))
	if c == nil {
		from.Failed = true
	}
	return c
}
