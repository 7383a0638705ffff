package month

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/ledger"
	"holdfast/internal/testkit/membertest"
)

var (
	days     = flag.Int("days", 2, "how many days the cluster runs; at least 2")
	members  = flag.Int("members", 1, "how many members it has")
	profiles = flag.String("heap-profiles", "", "a directory that gets a heap profile of each day")
)

const (
	day = 24 * time.Hour
	// measuredAt is the time of day of the measurement. It lies before the daily tasks, and between the hourly ones.
	measuredAt = 23*time.Hour + 35*time.Minute
	// lookBack is how far the commands that take a time go back. That state is compacted, so they need the archive.
	lookBack = 3 * time.Hour
)

// A cluster is as good on its last days as on its first (A1 to A5).
func TestMonthIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	if _, err := os.Stat(ioCounters); err != nil {
		t.Skip("it needs Linux with I/O accounting:", err)
	}
	if *days < 2 || *members < 1 {
		t.Fatal("-days must be at least 2, and -members at least 1")
	}
	tuneRuntime(t)
	startSignalHandling()
	membertest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, *members)
		app := startApplication(c)
		var measured figures
		var states []state // one for each day
		began, end := time.Now(), time.Duration(*days-1)*day+measuredAt
		for age := time.Duration(0); age <= end; age += time.Minute {
			time.Sleep(time.Until(began.Add(age)))
			app.work()
			if age%time.Hour == 0 {
				c.backUp()
			}
			switch age % day {
			case measuredAt - lookBack:
				states = append(states, app.settledState())
			case measuredAt:
				c.checkHealth(int(age / day))
				c.measure(&measured, states[len(states)-1])
				t.Logf("day %d is over", age/day+1)
			}
		}
		t.Logf("by day:\n%s", measured)
		for _, f := range measured {
			if err := f.judge(); err != nil {
				t.Error(err)
			}
		}

		last, oldest := app.settledState(), states[max(0, len(states)-archiveDays)]
		c.backUp()
		c.checkRestore(last, "backups")
		c.checkRestore(last, "archive")
		c.checkRestore(oldest, "archive", oldest.flag())
		c.checkCompactionDuringScrub()
	})
}

// findingsOfSetUp are about the test's own settings, and the disk of its machine.
var findingsOfSetUp = []string{"advertised-localhost", "peer-localhost", "no-recovery-key", "little-disk-space"}

// checkHealth checks what status says (A1), and that the periodic tasks have run in the past days (A3).
func (c *cluster) checkHealth(pastDays int) {
	for _, f := range c.status().Findings {
		if !slices.Contains(findingsOfSetUp, f.ID) {
			c.t.Errorf("day %d: %s", pastDays+1, f.Sentence)
		}
	}
	lastTrial := 0.0
	for _, endpoint := range c.endpoints {
		m := c.metrics(endpoint)
		lastTrial = max(lastTrial, m["holdfast_archive_trial_time_seconds"])
		if scrubs := m["holdfast_scrub_passes_total"]; int(scrubs) < pastDays {
			c.t.Errorf("%v scrubs after %d days", scrubs, pastDays)
		}
		revision := m["etcd_debugging_mvcc_current_revision"]
		inAnHour := revision / float64(24*(pastDays+1))
		if kept := revision - m["etcd_debugging_mvcc_compact_revision"]; kept > lookBack.Hours()*inAnHour {
			c.t.Errorf("day %d: %v revisions are not compacted", pastDays+1, kept)
		}
	}
	if since := time.Since(time.Unix(int64(lastTrial), 0)); since > day+time.Hour {
		c.t.Errorf("day %d: the last trial restore was %v ago", pastDays+1, since)
	}
}

// checkRestore restores a member from a source, starts it, and compares its keys with the ledger (A4).
func (c *cluster) checkRestore(want state, source string, flags ...string) {
	c.restore(source, flags...)
	endpoint := c.freeURL()
	member := membertest.Start(c.t, c.config("--data-dir="+c.path("restored"), "--listen-client-urls="+endpoint,
		"--listen-peer-urls="+c.freeURL(), "--initial-advertise-peer-urls=https://localhost:2380"), c.options())
	got, err := c.connect(nil, endpoint).Get(c.soon(), ledgerPrefix, clientv3.WithPrefix())
	c.must(err)
	restored := ledger.Keys{}
	for _, kv := range got.Kvs {
		restored.Put(string(kv.Key), kv.Value, kv.ModRevision)
	}
	if restored.Digest() != want.digest {
		c.t.Errorf("the %d keys from %s %v differ from the ledger of %v", len(restored), source, flags, want.at)
	}
	c.must(member.Close())
}

// checkCompactionDuringScrub fills the store before the next daily scrub, and empties it during that scrub. The store
// must return to the bound of docs/operations/disk-space.md (A5).
func (c *cluster) checkCompactionDuringScrub() {
	const slack, bulk, valueBytes = 256 << 20, 300 << 20, 1 << 20
	const storeBytes, scrubbedBytes = "etcd_mvcc_db_total_size_in_bytes", "holdfast_scrub_bytes_total"
	metric := func(name string) float64 { return c.metrics(c.endpoints[0])[name] }
	retained, scrubbed := metric("etcd_mvcc_db_total_size_in_use_in_bytes"), metric(scrubbedBytes)
	for i := range bulk / valueBytes {
		_, err := c.root.Put(c.soon(), fmt.Sprint("/bulk/", i), c.randomValue(valueBytes))
		c.must(err)
	}
	// A scrub reads the files first. Then it reads the records, for which it needs a view of the store.
	for deadline := time.Now().Add(day); metric(scrubbedBytes)-scrubbed < 1.1*bulk; time.Sleep(time.Minute) {
		if time.Now().After(deadline) {
			c.t.Fatal("no scrub has read the records within a day")
		}
	}
	deleted, err := c.root.Delete(c.soon(), "/bulk/", clientv3.WithPrefix())
	c.must(err)
	_, err = c.root.Compact(c.soon(), deleted.Header.Revision)
	c.must(err)
	time.Sleep(5 * time.Minute) // the bound looks back so far
	if size := metric(storeBytes); size > 2*retained+slack {
		c.t.Errorf("five minutes after a compaction during a scrub, the store has %.0f bytes for %.0f", size, retained)
	}
}
