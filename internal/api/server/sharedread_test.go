package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// Callers with the same request share its result while it is read or sent. A caller that must see a
// later revision, or has another request, does not.
func TestSharedReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s sharedReads
		store, other := new(mvcc.Store), new(mvcc.Store)
		reads := 0
		hold := make(chan struct{})
		get := func(store *mvcc.Store, request string, least, at ident.Revision) <-chan *sharedRead {
			got := make(chan *sharedRead, 1)
			go func() {
				r, err := s.get(t.Context(), store, least, []byte(request), func() (mvcc.Answer, error) {
					reads++
					<-hold
					return mvcc.Answer{Revision: at}, nil
				})
				if err != nil {
					t.Error(err)
				}
				got <- r
			}()
			synctest.Wait()
			return got
		}
		first, second := get(store, "all", 5, 5), get(store, "all", 5, 6)
		different, elsewhere := get(store, "some", 5, 5), get(other, "all", 5, 5)
		newer, newest := get(store, "all", 7, 7), get(store, "all", 7, 8)
		if reads != 3 {
			t.Fatalf("%d reads of three requests", reads)
		}
		close(hold)
		a, b, c, d := <-first, <-second, <-newer, <-newest
		if a != b || a == c || c != d || <-different == a || <-elsewhere == a || reads != 4 {
			t.Errorf("%d reads, and the answers are not those of their requests", reads)
		}
		if c.answer.Revision < 7 {
			t.Errorf("who has to see revision 7 got %d", c.answer.Revision)
		}
		a.release()
		b.release()
		if e := <-get(store, "all", 7, 7); e != c {
			t.Error("the end of an older answer took a newer one away")
		}
		for range 3 {
			c.release()
		}
		if f := <-get(store, "all", 7, 7); f == c {
			t.Error("an answer was given out after its end")
		}
	})
}

// A caller that gives up, or whose read fails, does not affect the others.
func TestSharedReadsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s sharedReads
		store := new(mvcc.Store)
		ctx, cancel := context.WithCancel(t.Context())
		gone := make(chan error, 1)
		go func() {
			_, err := s.get(ctx, store, 1, nil, func() (mvcc.Answer, error) {
				<-ctx.Done()
				return mvcc.Answer{}, ctx.Err()
			})
			gone <- err
		}()
		synctest.Wait()
		got := make(chan ident.Revision, 1)
		go func() {
			r, err := s.get(t.Context(), store, 1, nil, func() (mvcc.Answer, error) { return mvcc.Answer{Revision: 1}, nil })
			if err != nil {
				t.Error(err)
			}
			got <- r.answer.Revision
			r.release()
		}()
		synctest.Wait()
		cancel()
		if err := <-gone; !errors.Is(err, context.Canceled) {
			t.Errorf("who gave up got %v", err)
		}
		if rev := <-got; rev != 1 {
			t.Errorf("who waited for him got revision %d", rev)
		}
		synctest.Wait()
		if len(s.by) != 0 {
			t.Errorf("%d answers are kept in the end", len(s.by))
		}
	})
}
