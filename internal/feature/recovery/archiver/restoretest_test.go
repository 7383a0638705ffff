package archiver

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/state/command"
)

// alter passes the newest part of a timeline with a record of a family through change, and puts the result in its place.
func (r *fixture) alter(family byte, change func(*archive.Row)) {
	t, ctx := r.t, context.Background()
	t.Helper()
	timeline := r.lines()[0]
	segments, err := timeline.FilesAfter(ctx, archive.Segment, archive.File{})
	check(t, err)
	for i := len(segments) - 1; i >= 0; i-- {
		in, err := timeline.Open(ctx, &segments[i])
		check(t, err)
		var changed bytes.Buffer
		w := archive.NewWriter(&changed, in.Header, in.RestorePoints)
		found := false
		for in.Next() {
			row := *in.Row()
			if row.Key[0] == family && len(row.Key) > 1 && !row.Deleted {
				found = true
				change(&row)
			}
			check(t, w.Add(&row))
		}
		check(t, in.Err())
		_, err = w.Close()
		check(t, err)
		if found {
			check(t, timeline.ObjectStore.Put(ctx, timeline.Path(&segments[i]), changed.Bytes()))
			return
		}
	}
	t.Fatalf("no part has a record of %c", family)
}

// An archive whose keys, leases, users or roles are not those of the store fails its restore test, which says what differs. Then a new base backup
// is written, with which the next restore test succeeds.
func TestTrial(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, slowTicks)
		disk, ctx := vfs.NewMem(), context.Background()
		r := begin(t, seats[0], disk)
		<-r.seat.Ready()
		tried := func() archive.RestoreTest {
			t.Helper()
			for began := time.Now(); time.Since(began) < time.Hour; {
				if timelines := r.lines(); len(timelines) == 1 {
					if last, ok, err := timelines[0].LastRestoreTest(ctx); ok && err == nil {
						check(t, disk.RemoveAll(disk.PathJoin("a", timelines[0].Folder, "trials")))
						return last
					}
				}
				time.Sleep(time.Second)
			}
			t.Fatal("there was no trial within an hour")
			return archive.RestoreTest{}
		}
		if last := tried(); last.Failure != "" {
			t.Errorf("the first trial: %+v", last)
		}
		for _, one := range []struct {
			what   string
			family byte
			make   func()
			alter  func(*archive.Row)
			said   []string
		}{
			{"a key with another name", 'v', func() { r.put("a", 0) }, func(row *archive.Row) { row.Key = []byte("vb\x00") },
				[]string{"2 differences in keys, 0 in leases, and 0 in users and roles", `the store has key "a" of revision`, "the archive has nothing there"}},
			{"a lease that is missing", 'l', func() {
				r.do(command.Command{Kind: command.KindLeaseGrant, Payload: command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: 7, TTL: 100_000})})
			}, func(row *archive.Row) { row.Deleted, row.Record = true, nil },
				[]string{"0 differences in keys, 1 in leases, and 0 in users and roles", "the store has lease 0000000000000007, TTL 100000 s, and"}},
			{"a role that is missing", 'a', func() {
				r.do(command.Command{Kind: command.KindAuth, Payload: command.AppendAuthChange(nil, &command.AuthChange{Op: command.RoleAdd, Role: "ops"})})
			}, func(row *archive.Row) {
				if row.Key[1] == 'r' {
					row.Deleted, row.Record = true, nil
				}
			}, []string{"0 differences in keys, 0 in leases, and 1 in users and roles", `the store has role "ops"`}},
		} {
			one.make()
			pass(5 * time.Second) // some segments are written
			r.alter(one.family, one.alter)
			last := tried()
			for _, words := range one.said {
				if !strings.Contains(last.Failure, words) {
					t.Errorf("%s: the trial says %q, want %q", one.what, last.Failure, words)
				}
			}
			if last = tried(); last.Failure != "" {
				t.Errorf("%s: the trial after a new base: %+v", one.what, last)
			}
		}
		r.stop()
	})
}
