package node

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/lib/ident"
)

// A cut of the log for one store is not made after another store has replaced it. A store that was
// fetched anew may be older and need the entries.
func TestCutIsForOneStore(t *testing.T) { synctest.Test(t, testCutIsForOneStore) }

func testCutIsForOneStore(t *testing.T) {
	r := start(t, vfs.NewMem(), nil)
	for i := range 300 {
		if _, err := r.Propose(t.Context(), put(fmt.Sprint("key ", i), string(make([]byte, 1000)))); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
	first, applied := r.log.FirstIndex(), r.Status().Applied
	cutTo := func(h *Handle) bool {
		r.Node.writer.truncate(applied, h)
		synctest.Wait() // no time passes, so the flusher requests no cut of its own
		return r.log.FirstIndex() > first
	}
	if cutTo(new(Handle)) {
		t.Errorf("the log was cut to %d because of another store", r.log.FirstIndex())
	}
	if !cutTo(r.current.Load()) {
		t.Error("the log was not cut, so the test shows nothing")
	}
	check(t, r.stop())
}

// A member that stops after a snapshot has arrived and before it is adopted stops normally. The
// missing snapshot is not reported as a violated invariant.
func TestStopBeforeAdoption(t *testing.T) {
	r := start(t, vfs.NewMem(), nil)
	check(t, r.stop())
	at := ident.Position{Index: 50, Term: 3}
	meta := &raftpb.SnapshotMetadata{Index: new(uint64(at.Index)), Term: new(uint64(at.Term))}
	if err := r.writer.adopter.adopt(meta); !errors.Is(err, nodeerror.ErrStopping) {
		t.Errorf("adopting a snapshot that the stop has taken: %v", err)
	}
}
