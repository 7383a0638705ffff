package leases

import (
	"os"
	"testing"

	"holdfast/internal/testkit/servertest"
)

func TestMain(m *testing.M) { os.Exit(servertest.Main(m)) }

// must returns a result, and ends the test binary at an error, with the place of the call.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
