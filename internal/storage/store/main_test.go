package store

import (
	"runtime/debug"
	"testing"
)

// TestMain collects garbage less often. These tests make much of it, and keep little.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}
