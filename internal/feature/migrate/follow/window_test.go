package follow

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/cluster/node"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// lossy is a node that applies revisions in order and loses some commands, or their answers.
type lossy struct {
	mu      sync.Mutex
	random  *rand.Rand
	applied ident.Revision
	refuse  error // every command
	deposed bool
}

func (l *lossy) ClusterTime() (uint64, bool) { return 0, !l.deposed }

func (l *lossy) Applied() store.Applied {
	l.mu.Lock()
	defer l.mu.Unlock()
	return store.Applied{Revision: l.applied}
}

func (l *lossy) Replay(r *command.Replay, decided func(machine.Reply, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var refused, lost error
	switch {
	case l.refuse != nil:
		refused = l.refuse
	case l.random.IntN(50) == 0:
		lost = node.ErrTimeout
	case r.Revision > l.applied+1:
		refused = machine.ErrGap
	default:
		l.applied = max(l.applied, r.Revision)
		if l.random.IntN(50) == 0 {
			lost = node.ErrTimeout
		}
	}
	if l.random.IntN(2) == 0 {
		decided(machine.Reply{Err: refused}, lost)
		return
	}
	delay := time.Duration(l.random.IntN(1000)) * time.Microsecond
	go func() {
		time.Sleep(delay)
		decided(machine.Reply{Err: refused}, lost)
	}()
}

// TestWindow: every revision gets into the store, whatever is lost on the way, and whether or not that was told (W1).
func TestWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossy{random: rand.New(rand.NewPCG(1, 2)), applied: 1}
		w := newWindow(l)
		const last = 5000
		for rev := ident.Revision(2); rev <= last; rev++ {
			if err := w.propose(t.Context(), &command.Replay{Epoch: 1, Revision: rev, Changes: []command.Change{{Key: make([]byte, 3000)}}}, 3000); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.drain(t.Context()); err != nil || l.applied != last {
			t.Errorf("the store is at revision %d of %d: %v", l.applied, last, err)
		}
		time.Sleep(time.Second) // for the last answers
	})
}

// TestWindowEnds: a refusal that stays ends the window, and so does another leader.
func TestWindowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := &command.Replay{Epoch: 1, Revision: 2, Changes: []command.Change{{Key: []byte("k")}}}
		for _, refusal := range []error{machine.ErrEpoch, machine.ErrDiffers} {
			w := newWindow(&lossy{random: rand.New(rand.NewPCG(1, 2)), applied: 1, refuse: refusal})
			if err := errors.Join(w.propose(t.Context(), one, 1), w.drain(t.Context())); !errors.Is(err, refusal) {
				t.Errorf("it ends with %v", err)
			}
		}
		w := newWindow(&lossy{random: rand.New(rand.NewPCG(1, 2)), applied: 1, refuse: node.ErrTimeout, deposed: true})
		if err := errors.Join(w.propose(t.Context(), one, 1), w.drain(t.Context())); !errors.Is(err, errNotLeading) {
			t.Errorf("it ends with %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		w = newWindow(&lossy{random: rand.New(rand.NewPCG(1, 2)), applied: 1, refuse: node.ErrTimeout})
		if err := errors.Join(w.propose(t.Context(), one, 1), w.drain(ctx)); !errors.Is(err, context.Canceled) {
			t.Errorf("it ends with %v", err)
		}
		time.Sleep(time.Second) // for the last answers
	})
}

// TestWindowRepeatsTheLast: a lone revision whose command fails gets into the store although nothing comes after
// it, and a refusal that stays ends the wait for the next one.
func TestWindowRepeatsTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossy{random: rand.New(rand.NewPCG(1, 2)), applied: 1, refuse: node.ErrTimeout}
		w := newWindow(l)
		if err := w.propose(t.Context(), &command.Replay{Epoch: 1, Revision: 2, Changes: []command.Change{{Key: []byte("k")}}}, 1); err != nil {
			t.Fatal(err)
		}
		taken := make(chan error)
		go func() {
			_, err := w.take(t.Context(), source.NewSpool(source.SpoolOptions{}))
			taken <- err
		}()
		time.Sleep(time.Second)
		l.mu.Lock()
		l.refuse = nil
		l.mu.Unlock()
		time.Sleep(time.Second)
		if applied := l.Applied().Revision; applied != 2 {
			t.Errorf("the store is at revision %d", applied)
		}
		l.mu.Lock()
		l.refuse = machine.ErrEpoch
		l.mu.Unlock()
		if err := w.propose(t.Context(), &command.Replay{Epoch: 1, Revision: 3, Changes: []command.Change{{Key: []byte("k")}}}, 1); err != nil {
			t.Fatal(err)
		}
		if err := <-taken; !errors.Is(err, machine.ErrEpoch) {
			t.Errorf("the wait ends with %v", err)
		}
		time.Sleep(time.Second) // for the last answers
	})
}
