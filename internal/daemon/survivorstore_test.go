package daemon_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/testkit/membertest"
)

// survivorWithBlobs has lost its main site. Its first observer is stopped, and has a plan and several blob files.
type survivorWithBlobs struct {
	*twoSites
	survivor *membertest.Member
	blobs    []string
	value    string // of the keys 0, 1 and 2
}

func planWithBlobs(t *testing.T) *survivorWithBlobs {
	c := &survivorWithBlobs{twoSites: startSites(t, 1, 2), value: strings.Repeat(rand.Text(), 4000)}
	c.survivor = c.second[0]
	for i := range 3 {
		c.Start(c.survivor)
		c.Put(c.Client(c.survivor), fmt.Sprint(i), c.value)
		c.MustRead(c.Client(c.second[1]), fmt.Sprint(i), c.value)
		c.survivor.End()
	}
	c.end(c.main...)
	_, err := c.plan(c.survivor, takeover.Choice{DiscardNewer: true})
	c.must(err)
	if c.blobs, _ = filepath.Glob(filepath.Join(c.survivor.Config.DataDir, "store*", "*.blob")); len(c.blobs) != 3 {
		t.Fatalf("the blob files are %v", c.blobs)
	}
	return c
}

func (c *survivorWithBlobs) flipBit(path string) {
	content, err := os.ReadFile(path)
	c.must(err)
	content[len(content)/2] ^= 1
	c.must(os.WriteFile(path, content, 0o600))
}

// slowDown makes the first and the last blob file stand for a large store. It returns the count of their reads.
func (c *survivorWithBlobs) slowDown() *atomic.Int64 {
	reads := new(atomic.Int64)
	c.survivor.FS = errorfs.Wrap(c.survivor.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && (op.Path == c.blobs[0] || op.Path == c.blobs[2]) {
			reads.Add(1)
			time.Sleep(4 * time.Second)
		}
		return nil
	}))
	return reads
}

// Neither the start nor the command recovers from a damaged store, so another survivor still can.
func TestDamagedStoreIsNotRecovered(t *testing.T) {
	for name, damage := range map[string]func(*survivorWithBlobs){
		"by the disk": func(c *survivorWithBlobs) {
			c.flipBit(c.blobs[1])
			c.must(os.Chtimes(c.blobs[1], time.Unix(1, 0), time.Unix(1, 0)))
		},
		"by a program, in a large store": func(c *survivorWithBlobs) {
			c.flipBit(c.blobs[1])
			c.slowDown()
		},
	} {
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := planWithBlobs(t)
			damage(c)
			wantRefusal(t, c.survivor.Try(), "nothing was changed, because the store of this member is damaged")
			if _, err := c.plan(c.survivor, takeover.Choice{DiscardNewer: true}); !errors.Is(err, takeover.ErrDamaged) {
				t.Fatal(err)
			}
			c.recoverAt(c.second[1])
			c.Start(c.survivor)
			c.MustRead(c.Client(c.survivor), "1", c.value)
		})
	}
}

func TestLostFileCancelsPlan(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := planWithBlobs(t)
		c.must(os.Remove(c.blobs[1]))
		wantRefusal(t, c.survivor.Try(), "the planned recovery is canceled")
	})
}

func TestAdviceForADamagedPlan(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := planWithBlobs(t)
		c.flipBit(filepath.Join(c.survivor.Config.DataDir, "RECOVERING"))
		wantRefusal(t, c.survivor.Try(), "holdfast recover --cancel")
	})
}

func TestLargeStoreDoesNotDelayRecovery(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := planWithBlobs(t)
		reads, began := c.slowDown(), time.Now()
		c.Start(c.survivor)
		c.Put(c.Client(c.survivor), "first", "1")
		if took := time.Since(began); took > 15*time.Second || reads.Load() == 0 {
			t.Errorf("the first write has taken %v, with %d slow reads", took, reads.Load())
		}
	})
}
