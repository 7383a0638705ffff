package node

import (
	"testing"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// TestWindow checks that each number is new once, in any order within the reach of the window.
func TestWindow(t *testing.T) {
	var w dedupWindow
	for i, c := range []struct {
		number uint64
		fresh  bool
	}{{1, true}, {1, false}, {3, true}, {2, true}, {2, false}, {3, false}, {1, false}, {60, true}, {5, true}, {5, false},
		{67, true}, {3, false}, {4, true}, {200, true}, {67, false}, {140, true}, {140, false}, {199, true}, {136, true}, {135, false}} {
		if got := w.add(c.number); got != c.fresh {
			t.Errorf("step %d: %d is new: %v", i, c.number, got)
		}
	}
	w = dedupWindow{}
	if !w.add(5) || !w.add(4) || !w.add(1) || w.add(4) || w.add(5) {
		t.Error("a first number that is not 1")
	}
}

// TestLateForwardAfterRestart: a forward of a term that an earlier life may have led is not
// refused, because that life may have accepted it.
func TestLateForwardAfterRestart(t *testing.T) {
	l := loopState{env: &env{self: 1}, startTerm: 7}
	for term, refused := range map[ident.Term]bool{6: false, 7: false, 8: true} {
		l.outgoing = nil
		l.receivedForwards = []receivedForward{{from: 2, full: true, sequences: []uint64{1}, forward: forward{term: term, number: 1}}}
		l.admitForwards()
		if got := len(l.outgoing) > 0; got != refused {
			t.Errorf("a forward of term %d, after a start in term 7, is refused: %v", term, got)
		}
	}
}

// TestForwardedCommandsFitAMessage checks that a full entry takes no commands from further members, and that
// the next entry begins with another member.
func TestForwardedCommandsFitAMessage(t *testing.T) {
	var g forwardedQueue
	for member := range 3 {
		g.put(ident.MemberID(member+1), command.Command{Origin: command.Origin{Member: ident.MemberID(member + 1)}, Payload: make([]byte, 2*packBytes)})
	}
	from := map[ident.MemberID]bool{}
	for range 3 {
		taken := g.take(nil, packBytes/3)
		if len(taken) != 1 {
			t.Fatalf("%d large commands are in one entry", len(taken))
		}
		from[taken[0].Origin.Member] = true
	}
	if len(from) != 3 || g.count != 0 || g.bytes != 0 {
		t.Errorf("taken from %v, %d commands and %d bytes are left", from, g.count, g.bytes)
	}
}
