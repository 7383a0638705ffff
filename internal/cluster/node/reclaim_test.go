package node_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/command"
)

// Under writes that never pause, the store stays below twice its retained data plus the slack. These are loads of the
// rows space-* in bench, at a sixty-fourth of the size.
func TestSpaceBound(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	t.Run("a queue of large values, some of which stay", func(t *testing.T) {
		checkSpaceBound(t, func(i int, _ *rand.Rand) (key, size int) {
			if job := i / 2; i%2 == 0 {
				return job, 10_000
			} else if job%10 != 0 {
				return job - 100, 0
			}
			return -1, 0
		})
	})
	t.Run("mixed values, hot and cold", func(t *testing.T) {
		checkSpaceBound(t, func(_ int, r *rand.Rand) (key, size int) {
			return r.IntN(1 << r.IntN(8)), []int{300, 6000, 20_000, 90_000}[r.IntN(4)]
		})
	})
}

// checkSpaceBound writes the keys and sizes that next returns at 2 MB a second, and compacts regularly.
// The size 0 deletes the key.
func checkSpaceBound(t *testing.T, next func(i int, r *rand.Rand) (key, size int)) {
	const levelBytes, total, compactBytes = 1 << 20, 20e6, 600_000
	bubble(t, func(t *testing.T) {
		_, all := seatsOn(t, 1, func(*node.Config) {}, func(s *seat) vfs.FS {
			s.LevelBytes = levelBytes
			return s.Disk
		})
		s := leader(t, all)
		s.Store.UseBlobs()
		propose := func(kind command.Kind, payload []byte) {
			reply, err := s.Propose(t.Context(), command.Command{Kind: kind, Payload: payload})
			check(t, errors.Join(err, reply.Err))
		}
		noise := rand.NewChaCha8([32]byte{})
		random, sizes := rand.New(noise), make(map[int]int)
		live, history, retained := 0, 0, 0
		for i, written := 0, 0; written < total; i++ {
			key, size := next(i, random)
			value := make([]byte, size)
			_, _ = noise.Read(value)
			if name := fmt.Sprintf("%06d", key); size > 0 {
				write(t, s, name, string(value))
			} else {
				one := command.DeleteRange{Interval: command.NewInterval([]byte(name), nil)}
				propose(command.KindDelete, command.AppendDeleteRange(nil, &one))
			}
			written += size
			live += size - sizes[key]
			history += sizes[key]
			sizes[key], retained = size, max(retained, live+history)
			if history >= compactBytes {
				payload := command.AppendCompaction(nil, &command.Compaction{Revision: s.KV().Revision()})
				propose(command.KindCompact, payload)
				history = 0
			}
			time.Sleep(time.Duration(size) * time.Second / 2e6)
			if files := int(s.Store.Usage()); files > 2*retained+4*levelBytes {
				t.Fatalf("after %d bytes of writes the store has %d, and retains %d", written, files, retained)
			}
		}
		// An idle store is left alone.
		time.Sleep(2 * time.Second)
		merges, measured := s.Store.Metrics().Compact.Count, s.SpaceMeasuredAt()
		time.Sleep(2 * time.Second)
		if s.Store.Metrics().Compact.Count != merges || s.SpaceMeasuredAt() != measured {
			t.Error("the member still merges or measures its store")
		}
	})
}
