package node_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/state/command"
)

// While a very large deletion makes progress, its caller and the calls behind it wait for their answers. If it stands
// still, they time out.
func TestLongCommand(t *testing.T) {
	for name, x := range map[string]struct {
		step          time.Duration // from one spill to the next; a request may take 7 s
		writes, reads error
	}{
		"progress": {step: 5 * time.Second},
		"none":     {10 * time.Second, node.ErrTimeout, node.ErrTimeoutAppliedIndex},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				_, all := nodetest.StartClusterOn(t, 3, nodetest.DefaultTicks, func(s *nodetest.Member) vfs.FS {
					s.KVOptions.SpillBytes = 1 << 10
					s.MachineOptions.Spilled = func() { time.Sleep(x.step) }
					return s.Disk
				})
				first := leader(t, all)
				var calls sync.WaitGroup
				for i := range 1100 { // a deletion spills after each 512 keys
					calls.Go(func() { write(t, first, fmt.Sprint("k", i), "x") })
				}
				calls.Wait()
				time.Sleep(3 * time.Second) // an error shortly after an election has another name

				follower, began := others(all, first)[0], time.Now()
				want := func(what string, err, wanted error) {
					if took := time.Since(began); !errors.Is(err, wanted) || took < 7*time.Second {
						t.Errorf("%s: %v after %v, want %v", what, err, took, wanted)
					}
				}
				calls.Go(func() {
					payload := command.AppendDeleteRange(nil, &command.DeleteRange{Interval: command.NewInterval([]byte("k"), []byte("l"))})
					_, err := follower.Propose(t.Context(), command.Command{Kind: command.KindDelete, Payload: payload})
					want("the deletion", err, x.writes)
				})
				time.Sleep(time.Second)
				calls.Go(func() { want("a read", follower.ReadIndex(t.Context()), x.reads) })
				_, err := first.Propose(t.Context(), nodetest.Put("other", "x"))
				want("a put", err, x.writes)
				calls.Wait()
			})
		})
	}
}
