package servertest

import (
	"testing"

	"holdfast/internal/testkit/launch"
)

// FreeAddress returns a loopback address whose port stays free until the test ends, also while its
// server restarts.
func FreeAddress(t testing.TB) string {
	t.Helper()
	address, err := launch.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { launch.Release(address) })
	return address
}
