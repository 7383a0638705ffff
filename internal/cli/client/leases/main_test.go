package leases

import (
	"os"
	"os/signal"
	"syscall"
	"testing"

	"holdfast/internal/testkit/servertest"
)

func TestMain(m *testing.M) {
	if signal.Ignored(syscall.SIGHUP) { // under nohup, the processes of the tests would ignore it too
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	os.Exit(servertest.Main(m))
}

// must returns a result, and ends the test binary at an error, with the place of the call.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}
