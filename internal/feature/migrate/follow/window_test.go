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
		// alone proposes a revision, and waits a minute for a next one that does not come.
		alone := func(revision ident.Revision) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := w.propose(ctx, &command.Replay{Epoch: 1, Revision: revision, Changes: []command.Change{{Key: []byte("k")}}}, 1); err != nil {
				t.Fatal(err)
			}
			_, err := w.take(ctx, source.NewSpool(source.SpoolOptions{}))
			return err
		}
		refuse := func(err error) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.refuse = err
		}
		time.AfterFunc(time.Second, func() { refuse(nil) })
		if err := alone(2); !errors.Is(err, context.DeadlineExceeded) || l.Applied().Revision != 2 {
			t.Errorf("the store is at revision %d, and the wait ends with %v", l.Applied().Revision, err)
		}
		refuse(machine.ErrEpoch)
		if err := alone(3); !errors.Is(err, machine.ErrEpoch) {
			t.Errorf("the wait ends with %v", err)
		}
		time.Sleep(time.Second) // for the last answers
	})
}
