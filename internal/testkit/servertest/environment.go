package servertest

import (
	"os"
	"strconv"
	"testing"
)

// FromEnv returns a number from an environment variable, or otherwise if that is not set. Longer
// runs use it.
func FromEnv(t testing.TB, name string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%s: %v", name, text, err)
	}
	return n
}
