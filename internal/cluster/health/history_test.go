package health

import (
	"testing"
	"time"
)

// Every voter must agree to a compaction without a retention setting, and any voter can ask for one.
func TestHistory(t *testing.T) {
	for name, x := range map[string]struct {
		change func(m []*member)
		want   History
	}{
		"all unset":          {func([]*member) {}, History{Unset: true}},
		"a setting, or 0.8":  {func(m []*member) { m[1].Facts.History = History{} }, History{}},
		"the leader's":       {func(m []*member) { m[0].Facts.History = History{} }, History{}},
		"a silent voter":     {func(m []*member) { m[2].frozen = true }, History{}},
		"a silent observer":  {func(m []*member) { m[3].frozen = true }, History{Unset: true}},
		"a short voter":      {func(m []*member) { m[2].Facts.History.LeastGain = 9 }, History{true, 9, 0}},
		"only an observer's": {func(m []*member) { m[3].Facts.History = History{false, 9, 5} }, History{true, 0, 5}},
		"two audit files": {func(m []*member) { m[0].Facts.History.Audited, m[1].Facts.History.Audited = 8, 3 },
			History{true, 0, 3}},
	} {
		c := newCluster(4, time.Second)
		for i, m := range c.members {
			m.Voter, m.Facts.History.Unset = i < 3, true
		}
		c.run(t, time.Second)
		x.change(c.members)
		c.run(t, 2*time.Second)
		if got := c.members[0].Monitor.History(); got != x.want {
			t.Errorf("%s: %+v, want %+v", name, got, x.want)
		}
	}
}
