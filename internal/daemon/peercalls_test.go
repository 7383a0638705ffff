package daemon

import (
	"slices"
	"testing"
)

// Members of released versions ask by these names.
func TestReleasedPeerCallsAreExpected(t *testing.T) {
	released := []string{"report", "busy", "record", "renew", "assure", "mayrenew", "timeline", "repair", "follow"}
	for _, name := range released {
		if !slices.Contains(peerCalls, name) {
			t.Errorf("a starting member would answer %q as if it did not know that call", name)
		}
	}
}
