package remedy

import (
	"strings"
	"testing"
)

// Each precondition reads the shape, and an unknown fact satisfies none (E2, E3).
func TestPreconditions(t *testing.T) {
	alone, listed := Shape{Alone: Yes, Quorum: Yes, PeerList: Yes}, Shape{Alone: No, Quorum: Yes, PeerList: Yes}
	down := Shape{Alone: No, Quorum: No}
	for _, c := range []struct {
		remedy *Remedy
		shape  Shape
		want   Fact
	}{
		{Rejoin, alone, No}, {Rejoin, down, No}, {Rejoin, listed, Unknown}, {Rejoin, Shape{PeerList: No}, No},
		{Replace, listed, No}, {Replace, down, No}, {Replace, Shape{}, Unknown}, {Remove, down, No},
		{Restore, listed, No}, {Restore, alone, Unknown}, {Restore, down, Unknown},
		{Repair, alone, No}, {Repair, Shape{}, Unknown}, {Repair, listed, Unknown},
		{StartServer, Shape{Installed: Yes}, No}, {StartServer, Shape{}, Unknown},
		{RecordAddress, down, No}, {RecordAddress, listed, Yes}, {DiscardHistory, listed, Unknown},
	} {
		text, holds := c.remedy.For(c.shape)
		if holds != c.want || (text == "") != (holds == No) || strings.HasPrefix(text, "Only if") != (holds == Unknown) {
			t.Errorf("%s for %+v is %d, want %d: %s", c.remedy.Name, c.shape, holds, c.want, text)
		}
	}
}

// No command comes before the cost (E1).
func TestCostComesFirst(t *testing.T) {
	for _, r := range All {
		before, _, found := strings.Cut(r.Text(Shape{}), r.cost)
		if r.cost == "" || !found || strings.Contains(before, `"`) || Named(r.Name) != r {
			t.Errorf("%s: %s", r.Name, r.Text(Shape{}))
		}
	}
}

// A caller that knows whether the members run with --peers gets only the steps for that case.
func TestOneVariant(t *testing.T) {
	for _, r := range All {
		for _, fact := range []Fact{Yes, No} {
			text := strings.ToLower(r.Text(Shape{PeerList: fact}))
			if strings.Contains(text, "with --peers") || strings.Contains(text, "without --peers") {
				t.Errorf("%s for %d: %s", r.Name, fact, text)
			}
		}
	}
	listed, unlisted, both := Restore.Text(Shape{PeerList: Yes}), Restore.Text(Shape{PeerList: No}), Restore.Text(Shape{})
	if strings.Contains(listed, "--name") || !strings.Contains(unlisted, "Also add its --name") ||
		!strings.Contains(both, "With --peers, start all as usual. Without --peers, also add its --name") {
		t.Errorf("the variants are:\n%s\n%s\n%s", listed, unlisted, both)
	}
}
