package server

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"holdfast/internal/api/rpcerror"
)

// chunkMemory limits the memory in which the JSON gateway collects large messages, to write each at once.
//
// These messages are charged to the budget of answers, but they cannot wait for it: the answer from which a message is
// made may hold a part of the budget, and nobody may wait for the budget while holding a part of it. So they wait here,
// for a limit of the same size. A holder of this memory waits only for its client, so there is no deadlock.
type chunkMemory struct {
	size    int64
	free    *semaphore.Weighted
	waiters atomic.Int64
}

// minChunkMemory has room for two of the largest messages, so that one slow client cannot take all of it.
const minChunkMemory = 32 << 20

func newChunkMemory(budget int64) *chunkMemory {
	size := max(budget, minChunkMemory)
	return &chunkMemory{size: size, free: semaphore.NewWeighted(size)}
}

// acquire waits until n bytes are free, and takes them. The error is that of ctx.
func (m *chunkMemory) acquire(ctx context.Context, n int64) error {
	if m.free.TryAcquire(n) {
		return nil
	}
	m.waiters.Add(1)
	defer m.waiters.Add(-1)
	return m.free.Acquire(ctx, n)
}

// ReserveChunk is the jsonapi.ReserveFunc of the server.
func (s *Server) ReserveChunk(ctx context.Context, most int) (keep func(bytes int) (release func()), err error) {
	all, memory := &s.large, s.large.chunks
	reserved := min(int64(most), memory.size)
	if err := memory.acquire(ctx, reserved); err != nil {
		return nil, rpcerror.Status(err)
	}
	return func(bytes int) func() {
		kept := min(int64(bytes), reserved)
		memory.free.Release(reserved - kept)
		uncharge := s.node.KV().Charge(int64(bytes))
		wanted := func() bool { return memory.waiters.Load() > 0 || all.budgetWanted() }
		markRead := all.startDeadline(ctx, all.readTime(bytes), wanted)
		return func() {
			markRead()
			uncharge()
			memory.free.Release(kept)
		}
	}, nil
}
