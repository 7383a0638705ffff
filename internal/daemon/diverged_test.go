package daemon_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// Three members return from disk copies, and the newest starts last. It must never answer from its own history, and
// must keep that history until the operator chooses it (replica.R6, integrity.G4).
func TestMemberAheadOfLeader(t *testing.T) {
	for _, c := range []struct{ lost, since int }{{1, 1}, {60, 1}, {3, 60}} {
		membertest.RunVirtual(t, fmt.Sprintf("%+v", c), func(t *testing.T) { memberAheadOfLeader(t, c.lost, c.since) })
	}
}

// memberAheadOfLeader lets the older copies lose some writes, and accept others before the newest copy starts.
func memberAheadOfLeader(t *testing.T, lost, since int) {
	c := membertest.StartCluster(t, 3)
	newest := c.Members[rand.IntN(3)]
	older := c.Others(newest)
	atNewest, atOlder := c.Client(newest), c.Client(older...)
	c.Put(atNewest, "key", "early")
	var copies []vfs.FS
	for _, m := range older {
		copies = append(copies, m.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{}))
	}
	for range lost {
		c.Put(atNewest, "key", "only in the newest copy")
	}
	c.Isolate(newest) // so that the stops cause no election that it hears of
	newest.Stop()
	for i, m := range older {
		m.Kill()
		m.FS = copies[i]
	}
	c.Net.HealAll()
	c.Start(older...)
	for range since {
		c.Put(atOlder, "key", "new")
	}

	mustRefuse := func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if r, err := atNewest.Get(ctx, "key"); !errors.Is(err, rpctypes.ErrCorrupt) {
			t.Fatalf("a read returns %v, %v", r, err)
		}
		if code, _ := membertest.Get(t, "http://"+newest.ClientAddress+"/readyz"); code == http.StatusOK {
			t.Error("/readyz passes")
		}
	}
	c.Start(newest)
	mustRefuse()
	time.Sleep(30 * time.Second)
	c.Put(atOlder, "key", "the others go on")

	conn := atOlder.ActiveConnection()
	_, err := holdfastpb.NewClusterClient(conn).Repair(t.Context(), &holdfastpb.RepairRequest{Member: newest.ID()})
	if err == nil || !strings.Contains(err.Error(), "would destroy") {
		t.Errorf("a repair returns %v", err)
	}
	overview, err := holdfastpb.NewOverviewClient(conn).Get(t.Context(), &holdfastpb.OverviewRequest{})
	if err != nil {
		t.Fatal(err)
	}
	verdict := doctor.Summarize(overview, nil).Verdict
	if verdict.Finding != "diverged" || !strings.Contains(verdict.Sentence, newest.Name) {
		t.Errorf("the verdict is %+v", verdict)
	}

	// It needs no leader to refuse after a restart.
	newest.PowerCut()
	for _, m := range older {
		m.Kill()
	}
	c.Start(newest)
	mustRefuse()

	for _, force := range []bool{true, false} {
		newest.Stop()
		newest.Config.ForceNewCluster = force
		c.Start(newest)
		c.MustRead(atNewest, "key", "only in the newest copy")
	}
}
