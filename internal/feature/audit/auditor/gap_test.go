package auditor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/leadertask"
	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/feature/audit/auditlog"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// While the file cannot be written, the notes are kept up to a limit. Beyond it the older half of them goes, and the file says
// which changes are missing.
func TestTooManyNotes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, nil)
		seat := seats[0]
		<-seat.Ready()
		versions := leadertask.NewVersions(leadertask.VersionsConfig{Node: seat.Node, Logger: zap.NewNop(), Latest: machine.Latest(), NewCluster: machine.ChangelogVersion,
			Begun: func() error { return nil }})
		versions.Run(t.Context())
		run := func(most uint64) (stop func()) {
			a := New(Config{Node: seat.Node, Versions: versions, Logger: zap.NewNop(), File: path, Options: auditlog.Options{}, MaxChangelogBytes: most})
			ctx, cancel := context.WithCancel(context.Background())
			a.Register(ctx)
			done := make(chan struct{})
			go func() { a.Run(ctx); close(done) }()
			return func() { cancel(); <-done }
		}
		puts := 0
		put := func() {
			t.Helper()
			puts++
			p := command.Put{Key: fmt.Appendf(nil, "key%d", puts), Value: []byte("value")}
			reply, err := seat.Propose(context.Background(), command.Command{Kind: command.KindPut, AuthRevision: command.ByMember, Payload: command.AppendPut(nil, &p),
				Caller: &command.Caller{Address: strings.Repeat("a", 500)}})
			nodetest.Check(t, err)
			nodetest.Check(t, reply.Err)
		}
		// has waits until the file names a key, and returns the keys and gaps that it has.
		has := func(key string) (keys, gaps int) {
			t.Helper()
			for began := time.Now(); time.Since(began) < time.Minute; {
				text, err := os.ReadFile(path)
				nodetest.Check(t, err)
				if strings.Contains(string(text), `"`+key+`"`) {
					return strings.Count(string(text), `"key`), strings.Count(string(text), auditlog.MethodGap)
				}
				time.Sleep(time.Second)
			}
			t.Fatalf("%s does not appear in the file", key)
			return 0, 0
		}
		stop := run(0)
		put()
		has("key1")
		stop()

		// Somebody has put a directory where the file was.
		nodetest.Check(t, os.Rename(path, path+".away"))
		nodetest.Check(t, os.Mkdir(path, 0o700))
		stop = run(50_000)
		for began := time.Now(); time.Since(began) < time.Minute; {
			put()
			time.Sleep(100 * time.Millisecond)
		}
		nodetest.Check(t, seat.Replica.Machine().DB().Flush()) // only what is on the disk counts
		for began := time.Now(); time.Since(began) < 2*checkpointInterval; {
			time.Sleep(time.Second)
		}
		stop()
		nodetest.Check(t, os.Remove(path))
		nodetest.Check(t, os.Rename(path+".away", path))
		stop = run(0)
		put()
		keys, gaps := has(fmt.Sprint("key", puts))
		stop()
		if gaps != 1 || keys < 100 || keys >= puts {
			t.Errorf("of %d keys the file has %d, and %d gaps", puts, keys, gaps)
		}
	})
}

// Unless a test says otherwise, the notes that wait for the file may have the 1 GiB that the manual promises.
func TestNoteLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, nil)
		if a := New(Config{Node: seats[0].Node}); a.maxChangelogBytes != 1<<30 {
			t.Errorf("the limit is %d", a.maxChangelogBytes)
		}
	})
}
