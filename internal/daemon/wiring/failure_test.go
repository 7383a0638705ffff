package wiring

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"holdfast/internal/config"
)

// Start reports a failure of the node once, although it learns of it twice.
func TestFailureIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := config.Default("holdfast")
		c.DataDir = "data"
		m, err := Open(&c, Options{FS: vfs.NewMem(), Logger: zap.NewNop(), Registerer: prometheus.NewRegistry()})
		must(t, err)
		var reports atomic.Int32
		must(t, m.Start(t.Context(), func(error) { reports.Add(1) }))
		m.Node().Fail(errors.New("the disk is broken"))
		synctest.Wait()
		m.Stop()
		m.Close(false)
		if n := reports.Load(); n != 1 {
			t.Errorf("a failure was reported %d times", n)
		}
	})
}
