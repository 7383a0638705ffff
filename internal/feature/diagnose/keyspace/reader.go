package keyspace

import (
	"bytes"
	"context"
	"sort"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// Source is what a caller reads from: a view of the store at one revision, and the keys that the caller may read.
type Source struct {
	View     *mvcc.View
	Revision ident.Revision // 0 means that of View
	Readable command.Spans
	Writers  *throttle.Writers // long reads yield to them
	Cache    *StatsCache       // what earlier reads have found; may be nil
}

// reader steps over the keys under a prefix that the caller may read, as if there were no others.
type reader struct {
	ctx      context.Context
	walk     *mvcc.Walk
	work     *throttle.Work
	readable command.Spans
	span     int // the one that contains the current key
	// steps counts the keys that were read.
	steps int64
}

// throttleSteps is the number of keys after which a reader checks whether it should pause.
const throttleSteps = 512

// open returns a reader of the keys that begin with prefix. It stands before the first one.
func (s *Source) open(ctx context.Context, prefix []byte) (*reader, error) {
	walk, err := s.View.Walk(ctx, command.PrefixInterval(prefix), s.Revision)
	if err != nil {
		return nil, err
	}
	return &reader{ctx: ctx, walk: walk, work: s.Writers.Work(throttle.Browsing), readable: s.Readable}, nil
}

func (r *reader) close() { _ = r.walk.Close() }

// seek moves to the first key that is not below from and that the caller may read.
func (r *reader) seek(from []byte) bool {
	for {
		r.span = sort.Search(len(r.readable), func(i int) bool { return r.readable[i].Open || r.readable[i].End > string(from) })
		if r.span == len(r.readable) {
			return false
		}
		if start := r.readable[r.span].Start; start > string(from) {
			from = []byte(start)
		}
		if !r.walk.Seek(from) {
			return false
		}
		if r.allowed() {
			return true
		}
		from = bytes.Clone(r.key())
	}
}

// next moves to the next readable key. Now and then it sleeps, so that a long scan does not slow writers.
func (r *reader) next() bool {
	if r.steps++; r.steps%throttleSteps == 0 {
		if rest := r.work.Due(); rest > 0 {
			r.walk.ReleaseSlot()
			r.work.Sleep(r.ctx, rest)
		}
	}
	return r.walk.Next() && (r.allowed() || r.seek(bytes.Clone(r.key())))
}

// allowed reports whether the current key is in the current span.
func (r *reader) allowed() bool {
	return r.readable[r.span].Open || string(r.key()) < r.readable[r.span].End
}

// key returns the current key. It is valid until r moves.
func (r *reader) key() []byte { return r.walk.Row().Key() }

func (r *reader) err() error { return r.walk.Err() }

// prefixEnd returns the lowest key above all that begin with prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte { return command.PrefixInterval(prefix).End }
