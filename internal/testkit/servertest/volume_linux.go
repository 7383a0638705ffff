package servertest

import (
	"errors"
	"testing"

	"holdfast/internal/testkit/launch"
)

// Volume is launch.MountVolume for a test, which is skipped if the machine cannot have it. Its cleanup unmounts it.
func Volume(t testing.TB, fileSystem string, bytes int64) *launch.Volume {
	t.Helper()
	v, err := launch.MountVolume(t.TempDir(), fileSystem, bytes)
	switch {
	case errors.Is(err, launch.ErrNotInKernel):
		t.Skip("by design: ", err, "; CI=true make full-disks fails without it")
	case errors.Is(err, launch.ErrUnavailable):
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
	return v
}
