package integrity

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// passes returns how many passes were completed and how many problems were found.
func passes(s *seat) (passes, problems float64) {
	return counted(guard(s).Metrics.scrubPasses), counted(guard(s).Metrics.scrubProblems)
}

// fill writes this many kilobytes and flushes the store.
func fill(t *testing.T, s *seat, kilobytes int) {
	t.Helper()
	random := rand.NewChaCha8([32]byte{1}) // compressible values would make small tables
	for i := range kilobytes {
		var value [1000]byte
		_, _ = random.Read(value[:])
		write(t, s, fmt.Sprintf("key%06d", i), string(value[:]))
	}
	check(t, s.Store.Flush())
}

// TestScrub checks that the store is scrubbed at the configured pace and interval, and that an
// interrupted pass continues after a restart with the remaining tables.
func TestScrub(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const rate = 64 << 10
		_, all, _ := guarded(t, 1, func(c settings) {
			nodetest.DefaultTicks(c.Config)
			c.Settings.ScrubInterval, c.Settings.ScrubBytes = 10*time.Minute, rate
		})
		s := all[0]
		leader(t, all)
		fill(t, s, 2000)
		// Compact now: the pass would skip tables that Pebble creates during it.
		lower, upper := store.FamilyBounds(store.FamilyVersion)
		check(t, s.Store.Compact(t.Context(), lower, upper, false))
		time.Sleep(9 * time.Minute)
		if n, _ := passes(s); n != 0 {
			t.Errorf("%v passes before the first is due", n)
		}
		began := time.Now()
		for n := 0.0; n == 0; n, _ = passes(s) {
			time.Sleep(time.Second)
			if time.Since(began) > 10*time.Minute {
				t.Fatal("there is no pass")
			}
		}
		bytes := counted(guard(s).Metrics.scrubBytes)
		if bytes < 2_000_000 {
			t.Errorf("only %v bytes were read", bytes)
		}
		if at, known, err := s.Store.Scrubbed(); err != nil || !known || at.Running || time.Since(time.Unix(at.Finished, 0)) > time.Minute {
			t.Errorf("the record is %+v, %v, %v", at, known, err)
		}
		// A pass was interrupted after it had read all tables.
		check(t, s.Store.SetScrubbed(store.Scrubbed{Finished: time.Now().Unix(), Running: true, Next: 1 << 60}))
		check(t, s.Store.Flush())
		check(t, s.Stop())
		s.Start()
		leader(t, all)
		began = time.Now()
		for n := 0.0; n == 0; n, _ = passes(s) {
			time.Sleep(time.Second)
			if time.Since(began) > 10*time.Minute {
				t.Fatal("the pass does not go on")
			}
		}
		if again := counted(guard(s).Metrics.scrubBytes); again >= bytes-1_000_000 {
			t.Errorf("%v bytes were read in the rest of a pass that takes %v", again, bytes)
		}
		if _, problems := passes(s); problems != 0 || s.Status().Failed != nil {
			t.Errorf("%v problems, %v", problems, s.Status().Failed)
		}
		pace := bytes / rate
		if took := time.Since(began).Seconds(); took > 3*pace+90 {
			t.Errorf("it took %v s, and %v are enough", took, pace)
		}
	})
}

// A compaction frees its space within seconds although a pass is reading the records, and the pass finds no damage.
func TestScrubPinsNoGarbage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all, _ := guarded(t, 1, func(c settings) {
			nodetest.DefaultTicks(c.Config)
			c.Settings.ScrubInterval, c.Settings.ScrubBytes = time.Second, 32<<10
		})
		s := all[0]
		check(t, s.Stop())
		s.LevelBytes = 256 << 10
		s.Start()
		leader(t, all)
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 20_000)
		for i := range 100 {
			_, _ = random.Read(value)
			write(t, s, fmt.Sprint(i%5), string(value))
		}
		for began := time.Now(); s.Store.Metrics().Snapshots.Count == 0; time.Sleep(time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatal("no pass reads the records")
			}
		}
		payload := command.AppendCompaction(nil, &command.Compaction{Revision: s.KV().Revision()})
		reply, err := s.Propose(t.Context(), command.Command{Kind: command.KindCompact, Payload: payload})
		check(t, errors.Join(err, reply.Err))
		time.Sleep(10 * time.Second)
		if n, problems := passes(s); s.Store.Usage() > 500_000 || n == 0 || problems > 0 {
			t.Errorf("the store has %d bytes, after %v passes with %v problems", s.Store.Usage(), n, problems)
		}
	})
}

// TestScrubFindsDamage flips a bit that no client reads. The scrubber stops the member with an
// error that names the file and the remedy. In a cluster the next start begins in quarantine, and
// the same damage does not stop the member again.
func TestScrubFindsDamage(t *testing.T) {
	for members, advice := range map[int]string{1: "holdfast doctor", 3: "holdfast member repair"} {
		if members > 1 && testing.Short() {
			continue // three members that idle for minutes
		}
		bubble(t, func(t *testing.T) {
			_, all, holds := guarded(t, members, func(c settings) {
				nodetest.DefaultTicks(c.Config)
				c.Settings.ScrubInterval = time.Minute
				c.Guard.QuarantineFile.Damaged = c.Guard.QuarantineFile.Cause != ""
			})
			s := leader(t, all)
			fill(t, s, 300)
			time.Sleep(time.Second) // Pebble has finished its compactions
			tables, err := s.Store.Tables()
			check(t, err)
			largest := slices.MaxFunc(tables, func(a, b store.TableFile) int { return cmp.Compare(a.Bytes, b.Bytes) })
			f, err := s.Disk.OpenReadWrite(largest.Path, vfs.WriteCategoryUnspecified)
			check(t, err)
			var b [1]byte
			_, err = f.ReadAt(b[:], int64(largest.Bytes/2))
			check(t, err)
			b[0] ^= 1
			_, err = f.WriteAt(b[:], int64(largest.Bytes/2))
			check(t, err)
			check(t, f.Close())
			select {
			case <-s.Failed():
			case <-time.After(15 * time.Minute):
				t.Fatal("the damage is not found")
			}
			err = <-s.Ended
			s.Ended <- err
			var damage *store.Corruption
			if !errors.As(err, &damage) || !strings.Contains(err.Error(), largest.Path) || !strings.Contains(err.Error(), advice) {
				t.Errorf("it stops with %v", err)
			}
			if cause := holds.causes[s.ID.Member]; (cause != "") != (members > 1) {
				t.Errorf("the quarantine of the next life is %q", cause)
			}
			_ = s.Stop()
			if members == 1 {
				return
			}
			s.Start()
			select {
			case <-s.Failed():
				t.Errorf("in quarantine it stops again: %v", s.Stop())
			case <-time.After(3 * time.Minute):
			}
		})
	}
}

// TestScrubFindsWrongRecords adds an inconsistent record. It is reported, but does not stop a
// member whose keys agree with the others'.
func TestScrubFindsWrongRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all, _ := guarded(t, 1, func(c settings) {
			nodetest.DefaultTicks(c.Config)
			c.Settings.ScrubInterval = 5 * time.Minute
		})
		s := all[0]
		leader(t, all)
		fill(t, s, 50)
		check(t, s.Stop())
		db, err := store.Open(s.Disk, "store", s.ID, store.Options{})
		check(t, err)
		a, err := db.Applied()
		check(t, err)
		a.LiveBytes--
		check(t, db.Set(store.AppliedKey(), store.EncodeApplied(a), pebble.NoSync))
		check(t, db.Close(true))
		s.Start()
		time.Sleep(15 * time.Minute)
		if n, problems := passes(s); n == 0 || problems == 0 || s.Corrupt() || s.Status().Failed != nil {
			t.Errorf("%v passes find %v problems, %v, %v", n, problems, guard(s).Quarantine(), s.Status().Failed)
		}
	})
}

// counted returns the value of a counter.
func counted(c prometheus.Counter) float64 {
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		panic(err)
	}
	return m.GetCounter().GetValue()
}
