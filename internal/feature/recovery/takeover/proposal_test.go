package takeover

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/state/machine"
)

// The proposal tells the operator what becomes of each member.
func TestRolesInProposal(t *testing.T) {
	unlistEast := func(f *Facts) { f.Settings.Peers = f.Settings.Peers[1:] }
	for name, c := range map[string]struct {
		change func(*Facts)
		voters []string
		want   string // the voters, observers, unlisted, answering and silent members, or the refusal
	}{
		"by default":      {func(*Facts) {}, nil, "[west1 west2] [east] [] [west2] [east]"},
		"a chosen voter":  {func(*Facts) {}, []string{"east"}, "[west1 east] [west2] [] [west2] [east]"},
		"an unlisted one": {unlistEast, nil, "[west1 west2] [] [east] [west2] [east]"},
		"a wrong choice":  {unlistEast, []string{"east"}, "could not rejoin"},
		"a peer that answers at an unlisted URL": {func(f *Facts) { f.Settings.Peers = f.Settings.Peers[:1] }, nil,
			"[west1] [east] [west2] [west2] [east]"},
	} {
		f := survivor()
		c.change(&f)
		p, err := Decide(f, Choice{Voters: c.voters})
		got := fmt.Sprint(p.Voters, p.Observers, p.Unlisted, p.Answering, p.Silent, err)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// The proposal mentions a new address, a new format version and the archive only if there is one.
func TestNotesInProposal(t *testing.T) {
	f := survivor()
	if p, err := Decide(f, Choice{}); err != nil || p.NewURL != "" || !p.RaisesVersion || p.HasArchive {
		t.Errorf("the proposal is %+v, %v", p, err)
	}
	f.Settings.URLs, f.Settings.Moved = []string{"new"}, true
	f.Applied.MachineVersion, f.Archive = machine.RolesVersion, "/archive"
	if p, err := Decide(f, Choice{}); err != nil || p.NewURL != "new" || p.RaisesVersion || !p.HasArchive {
		t.Errorf("the proposal is %+v, %v", p, err)
	}
}
