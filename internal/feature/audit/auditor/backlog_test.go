package auditor

import (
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
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// A backlog takes several passes. A compaction between two of them keeps the history from which the later lines get their keys.
func TestCompactionDuringBacklog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, nil)
		seat := seats[0]
		<-seat.Ready()
		versions := leadertask.NewVersions(leadertask.VersionsConfig{Node: seat.Node, Logger: zap.NewNop(), Latest: machine.Latest(), NewCluster: machine.ChangelogVersion,
			Begun: func() error { return nil }})
		versions.Run(t.Context())
		a := New(Config{Node: seat.Node, Versions: versions, File: path})
		a.Register(t.Context())
		propose := func(kind command.Kind, payload []byte) {
			t.Helper()
			reply, err := seat.Propose(t.Context(), command.Command{Kind: kind, AuthRevision: command.ByMember, Payload: payload, Caller: &command.Caller{Address: "a"}})
			nodetest.Check(t, err)
			nodetest.Check(t, reply.Err)
		}
		const puts = 20
		for i := range puts {
			propose(command.KindPut, command.AppendPut(nil, &command.Put{Key: fmt.Appendf(nil, "key%d", i)}))
		}
		w := a.writer
		w.perPass = puts / 4
		nodetest.Check(t, w.writePending(t.Context()))
		propose(command.KindCompact, command.AppendCompaction(nil, &command.Compaction{Revision: seat.Applied().Revision}))
		time.Sleep(time.Minute) // the compaction deletes what it may
		for w.read < seat.Applied().Position.Index {
			nodetest.Check(t, w.writePending(t.Context()))
		}
		nodetest.Check(t, w.file.Close())
		text, err := os.ReadFile(path)
		nodetest.Check(t, err)
		if keys := strings.Count(string(text), `"key`) - strings.Count(string(text), `"keys"`); keys != puts {
			t.Errorf("the file has %d of %d keys:\n%s", keys, puts, text)
		}
	})
}
