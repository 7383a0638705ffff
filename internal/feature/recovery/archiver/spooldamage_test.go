package archiver

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/storage/cryptfs"
)

// A file of an encrypted spool whose header is damaged does not keep later changes from the archive.
func TestDamagedSpool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		disk, own := vfs.NewMem(), vfs.NewMem()
		store, spool := &unreliable{Store: objstore.Directory(disk, "a")}, objstore.Directory(cryptfs.New(own, crypt.NewDataKey()), "spool")
		r := begin(t, seats[0], disk, func(c *Config) { c.ObjectStore, c.Spool, c.SpoolBytes = store, spool, 1<<20 })
		<-r.seat.Ready()
		r.put("first", 0)
		r.archived()
		store.away.Store(true)
		for minute := range 4 {
			r.put(fmt.Sprint("k", minute), 0)
			pass(time.Minute)
		}
		waiting, err := archive.Timelines(t.Context(), spool, nil)
		check(t, err)
		files, err := waiting[0].Files(t.Context())
		check(t, err)
		content, err := own.UnsafeGetFileDataBuffer("spool/" + waiting[0].Path(&files[0]))
		check(t, err)
		content[30] ^= 1
		store.away.Store(false)
		r.put("last", 0)
		pass(5 * time.Minute)
		r.stop()
		if files, err = waiting[0].Files(t.Context()); err != nil || len(files) > 0 {
			t.Errorf("in the spool are still %v, %v", files, err)
		}
		if _, err := r.lines()[0].Find(t.Context(), archive.RecoveryTarget{Revision: r.seat.KV().Revision()}); err != nil {
			t.Errorf("the last revision: %v", err)
		}
	})
}
