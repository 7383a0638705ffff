package node_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/command"
)

// Config.Sweeping is called when the deletion after a compaction begins, and its result when it
// ends. The start of a new member does not call it.
func TestSweepingIsTold(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var begun, ended atomic.Int64
		_, all := seats(t, 1, func(c *node.Config) {
			c.Sweeping = func() func() {
				begun.Add(1)
				return func() { ended.Add(1) }
			}
		})
		s := leader(t, all)
		for i := range 5 {
			write(t, s, "k", fmt.Sprint(i))
		}
		synctest.Wait()
		reply, err := s.Propose(context.Background(), command.Command{Kind: command.KindCompact, Payload: command.AppendCompaction(nil, &command.Compaction{Revision: 4})})
		check(t, errors.Join(err, reply.Err, s.WaitCompacted(context.Background(), 4)))
		synctest.Wait()
		if b, e := begun.Load(), ended.Load(); b != 1 || e != b {
			t.Errorf("one compaction: begun %d times instead of once, ended %d times", b, e)
		}
	})
}
