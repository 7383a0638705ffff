package admin

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/lib/ident"
)

// The bump that a restore advises leads above the revision that a recovery at that moment would begin with.
func TestAdvisedBumpPassesARecovery(t *testing.T) {
	const restored = 1234
	now := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	advice := adviseAfterRecovery(restored, safeBump, now)
	found := regexp.MustCompile(`--bump-revision=(\d+000000000)\.`).FindStringSubmatch(advice)
	if found == nil {
		t.Fatalf("the advice is: %s", advice)
	}
	bump, _ := strconv.ParseInt(found[1], 10, 64) // it has only digits
	if recovered := takeover.RevisionAtStart(0, now, ident.Lineage{}); restored+bump <= int64(recovered) {
		t.Errorf("a recovery begins at %d, and the advice is: %s", recovered, advice)
	}
	if advice := adviseAfterRecovery(restored, safeBump, time.Unix(0, 0)); strings.Contains(advice, "revision=") {
		t.Errorf("with a wrong clock, the advice is: %s", advice)
	}
}
