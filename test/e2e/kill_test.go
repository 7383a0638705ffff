package e2e

import (
	"context"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/servertest"
)

// TestKill checks I1: it repeatedly kills the binary under mixed load, and checks that all
// acknowledged writes exist after the restart. HOLDFAST_KILLS is the number of kills.
func TestKill(t *testing.T) {
	kills := int(servertest.FromEnv(t, "HOLDFAST_KILLS", 20))
	seed := servertest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 99))
	l := servertest.NewLedger(seed, 6, 40)
	s := servertest.Start(t)
	for kill := range kills {
		loadAndKill(t, s, l, time.Duration(50+rng.IntN(500))*time.Millisecond)
		if kill%3 == 2 {
			killWhileStarting(t, s, time.Duration(rng.IntN(60))*time.Millisecond)
		}
		s.Restart()
		if err := l.Verify(within(t), client(t, s.Endpoint())); err != nil {
			t.Fatalf("after kill %d: %v", kill+1, err)
		}
	}
	if l.Writes() < 10*kills {
		t.Errorf("only %d writes were acknowledged before %d kills", l.Writes(), kills)
	}
	t.Logf("%d writes were acknowledged, %d kills", l.Writes(), kills)
	s.Stop()
}

// TestHashOfAKilledMember: "hashkv" reads only the store, so it warns until the member has applied its log.
func TestHashOfAKilledMember(t *testing.T) {
	s := servertest.Start(t)
	if _, err := client(t, s.Endpoint()).Put(within(t), "key", "value"); err != nil {
		t.Fatal(err)
	}
	s.Kill()
	if r := servertest.Run(t, "", "hashkv", s.DataDir()); r.Code != 0 || !strings.Contains(r.Stderr, "may lack changes after revision 1,") {
		t.Errorf("after a kill: %+v", r)
	}
	s.Restart()
	s.Stop()
	if r := servertest.Run(t, "", "hashkv", s.DataDir(), "-w", "json"); r.Code != 0 || r.Stderr != "" || !strings.Contains(r.Stdout, `"hashRevision":2,`) {
		t.Errorf("after a stop: %+v", r)
	}
}

// loadAndKill runs all clients for a while, and kills the server meanwhile.
func loadAndKill(t *testing.T, s *servertest.Server, l *servertest.Ledger, after time.Duration) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var dying atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.Run(ctx, func() (*clientv3.Client, error) { return servertest.Connect(s.Endpoint()) },
			func() bool { return !dying.Load() }, func(err error) { t.Error(err) })
	}()
	<-time.After(after)
	dying.Store(true)
	s.Kill()
	// Clients that wait for an answer notice this at once. Clients that would retry are cancelled.
	cancel()
	<-done
	if t.Failed() {
		t.FailNow()
	}
}

// killWhileStarting starts the server with the same directory, and kills it shortly afterwards.
func killWhileStarting(t *testing.T, s *servertest.Server, after time.Duration) {
	t.Helper()
	cmd := exec.Command(servertest.Binary(t), "serve", "--data-dir", s.DataDir(), "--listen-client-urls", s.Endpoint(), "--log-format", "json")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	<-time.After(after)
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // the error is that of the kill
}
