package servertest

import (
	"errors"
	"testing"

	"holdfast/internal/testkit/launch"
)

// NewCluster is launch.NewCluster for a test. The defaults are this build and a temporary directory. The test is
// skipped if the machine lacks what the hardware or the faults need. Its cleanup closes the cluster.
func NewCluster(t testing.TB, config launch.Config) *launch.Cluster {
	t.Helper()
	if config.Server.Command == nil {
		config.Server = launch.Holdfast(Binary(t))
	}
	if config.Dir == "" {
		config.Dir = t.TempDir()
	}
	c, err := launch.NewCluster(config)
	if errors.Is(err, launch.ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
		for _, m := range c.Members {
			logIfFailed(t, m.String(), m.Log())
		}
	})
	return c
}
