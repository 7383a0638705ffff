package backups

import (
	"strings"
	"testing"
)

// A member that would archive elsewhere, or nothing, is named.
func TestArchivePlaces(t *testing.T) {
	a := archiveState{Place: "/mnt/backups"}
	a.checkLocations([]memberArchive{{"one", "/mnt/backups"}, {"two", ""}, {"three", "/mnt/other"}})
	if len(a.Failures) != 2 || a.Failures[0].Endpoint != "two" || !strings.Contains(a.Failures[0].Error, "nothing is archived while it is the leader") ||
		a.Failures[1].Endpoint != "three" || !strings.Contains(a.Failures[1].Error, "/mnt/other") {
		t.Errorf("failures: %+v", a.Failures)
	}
}
