package terminal

import (
	"strings"
	"testing"
)

// TestIDStaysWhole: a narrow terminal wraps the other cells of a member.
func TestIDStaysWhole(t *testing.T) {
	const id, url = "178218d99674a131", "https://holdfast-1.example.com:2379"
	rows := [][]string{{"ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"}, {id, "started", "holdfast-1", url, url, "false"}}
	if wrapCells(rows, 80); rows[1][0] != id || !strings.Contains(rows[1][3], "\n") {
		t.Errorf("the row is %q", rows[1])
	}
}
