package archiver

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Revisions that are too large for a segment are restored like others, in whatever order they change their keys, and
// also if they have waited in the spool.
func TestLargeRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, slowTicks)
		disk, random := vfs.NewMem(), rand.New(rand.NewPCG(3, 4))
		objects := &unreliable{Store: objstore.Directory(disk, "a")}
		r := begin(t, seats[0], disk, func(c *Config) {
			c.SegmentBytes, c.Recent = 500, new(RecentChanges) // nothing fills this buffer
			c.ObjectStore, c.Spool, c.SpoolBytes = objects, objstore.Directory(vfs.NewMem(), "spool"), 1<<20
		})
		defer r.stop()
		<-r.seat.Ready()
		r.archived()
		want := map[ident.Revision]string{}
		commit := func(kind command.Kind, payload []byte) {
			check(t, r.do(command.Command{Kind: kind, Payload: payload}).Err)
			if pass(3 * time.Second); objects.away.Load() {
				pass(spoolAfter)
			}
			m := r.seat.Replica.Machine()
			r.compact(m.KV().Revision())
			want[m.KV().Revision()] = holdings(t, m.KV(), m.Leases(), m.Auth())
		}
		for round := range 3 {
			objects.away.Store(round == 2)
			r.do(command.Command{Kind: command.KindLeaseGrant, Payload: command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: 1, TTL: 100_000})})
			var txn command.Txn
			for _, i := range random.Perm(100) {
				key := fmt.Append(nil, "k", i)
				op := command.Op{Put: &command.Put{Key: key, Value: fmt.Append(nil, round), Lease: ident.LeaseID(i % 2)}}
				if i > 60 && random.IntN(10) == 0 { // some keys change twice
					op = command.Op{Delete: &command.DeleteRange{Interval: command.NewInterval(key, []byte{0})}}
				}
				txn.Success = append(txn.Success, op)
			}
			commit(command.KindTxn, command.AppendTxn(nil, &txn))
			commit(command.KindLeaseRevoke, command.AppendLeaseRevoke(nil, &command.LeaseRevoke{ID: 1}))
		}
		if !r.archiver.spoolPending() {
			t.Error("nothing was spooled")
		}
		objects.away.Store(false)
		timeline := r.archived().Timeline
		if found, err := timeline.Verify(t.Context(), nil); err != nil || len(found.Windows) != 1 || len(found.Problems) > 0 {
			t.Fatalf("found %+v, %v; want one window and no problem", found, err)
		}
		for at, held := range want {
			plan, err := timeline.Find(t.Context(), archive.RecoveryTarget{Revision: at})
			check(t, err)
			if got := r.bring(plan, fmt.Sprint("d", at)); got != held {
				t.Errorf("revision %d was\n%s, restored is\n%s", at, held, got)
			}
		}
	})
}
