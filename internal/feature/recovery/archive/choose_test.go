package archive

import (
	"errors"
	"testing"
	"time"

	"holdfast/internal/lib/ident"
)

// After a recovery, whatever the old site writes is restored only by choice.
func TestChooseAfterRecovery(t *testing.T) {
	timeline := func(folder, parent string, first ident.Revision, fromHour, toHour int64) Summary {
		origin := Origin{Cluster: 7, Began: time.Unix(fromHour*3600, 0), Revision: first, Parent: parent}
		end := time.Unix(toHour*3600, 0)
		return Summary{Timeline: Timeline{Folder: folder}, Origin: origin, End: end, Last: first + 9}
	}
	old, recovered := timeline("old", "", 1, 1, 2), timeline("recovered", "old", DefaultRevisionBump+5, 3, 4)
	if s, err := Choose([]Summary{old, recovered}, "", RecoveryTarget{}); s.Timeline.Folder != "recovered" {
		t.Errorf("the choice is %v, %v", s, err)
	}
	// A survivor that has never seen the old timeline records no parent. Then only its jump links the two.
	for from, want := range map[ident.Revision]string{5: "orphan", 0: "", DefaultRevisionBump / 2: ""} {
		orphan := timeline("orphan", "", 3_156_400_012_350, 3, 4)
		orphan.jump = Jump{From: from, To: orphan.Revision}
		if s, err := Choose([]Summary{old, orphan}, "", RecoveryTarget{}); s.Timeline.Folder != want {
			t.Errorf("with a jump from %d the choice is %v, %v", from, s, err)
		}
	}
	// Only the jump of a restore links a timeline with that of another cluster.
	for byRestore, want := range map[bool]string{true: "other", false: ""} {
		other := timeline("other", "", 3_156_400_012_350, 3, 4)
		other.Cluster, other.jump = 8, Jump{From: 5, To: other.Revision, ByRestore: byRestore}
		if s, err := Choose([]Summary{old, other}, "", RecoveryTarget{}); s.Timeline.Folder != want {
			t.Errorf("with %+v the choice is %v, %v", other.jump, s, err)
		}
	}
	for name, all := range map[string][]Summary{
		"it continues its timeline": {timeline("old", "", 1, 1, 5), recovered},
		"it begins another":         {old, recovered, timeline("again", "old", 10, 5, 6)},
	} {
		s, err := Choose(all, "", RecoveryTarget{})
		if _, asks := errors.AsType[*ChoiceError](err); !asks {
			t.Errorf("%s: the choice is %v, %v", name, s, err)
		}
	}
}

// A restored cluster shares its archive only with a cluster that has written since, wherever its data came from.
func TestCheckAloneAfterRestore(t *testing.T) {
	began := time.Unix(3600, 0)
	// The backup is older than the earlier timeline, so nothing links the two.
	earlier := Summary{Timeline: Timeline{Folder: "earlier"}, Last: 30, End: began.Add(-time.Second),
		Origin: Origin{Cluster: 7, Began: began.Add(-time.Hour), Revision: 20}}
	restored := Summary{Timeline: Timeline{Folder: "restored"}, Last: DefaultRevisionBump + 6, End: began,
		Origin: Origin{Cluster: 8, Began: began, Revision: DefaultRevisionBump + 6}}
	if err := CheckAlone([]Summary{earlier, restored}, "restored", began.Add(time.Second)); err != nil {
		t.Errorf("beside a timeline that has ended: %v", err)
	}
	earlier.End = began.Add(time.Second)
	if CheckAlone([]Summary{earlier, restored}, "restored", earlier.End) == nil {
		t.Error("a cluster that goes on writing is not reported")
	}
}
