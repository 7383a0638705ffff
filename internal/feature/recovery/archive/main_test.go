package archive

import (
	"runtime/debug"
	"testing"
)

// TestMain collects garbage less often. These tests make much of it, and keep little.
func TestMain(m *testing.M) {
	debug.SetGCPercent(800)
	m.Run()
}
