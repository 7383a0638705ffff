package doctor

import (
	"slices"
	"time"

	"holdfast/internal/lib/shell"
)

// Incident is something that went wrong in the last 24 hours. It has no effect on the verdict.
type Incident struct {
	Time int64  `json:"time"`
	Kind string `json:"kind"`
	Text string `json:"text"`

	Merged bool `json:"-"` // another incident tells it too
}

// incidents returns the recent incidents, the oldest first.
func (f *facts) incidents() (list []Incident) {
	for _, e := range f.overview.GetIncidents().GetEvents() {
		list = append(list, Incident{e.Time / 1000, e.Kind, shell.Text(e.Text), e.Merged})
	}
	return list
}

// checkCrashes reports a member that has crashed repeatedly, although it runs now.
func (f *facts) checkCrashes(r *findingList, m *member) {
	if crashes := m.metrics.crashes; crashes.window.known && crashes.count.above(int64(f.limits.Crashes)-1) {
		r.add("repeated-crashes", m, "count", crashes.count, "period", crashes.window.value)
	}
}

// checkBackups reports regular backups that have stopped. Each backup is known to the member that the client has used.
func (f *facts) checkBackups(r *findingList) {
	if f.backups().Ran == 0 {
		return // the member that knows the time of the last one does not answer
	}
	var times []int64
	for _, m := range f.responding() {
		times = append(times, m.details.GetBackupTimes()...)
	}
	if every, age, overdue := backupsOverdue(times, f.now); overdue {
		r.add("backups-stopped", nil, "interval", formatAge(every), "period", formatAge(age))
	}
}

// backupsOverdue judges the times of backups, in seconds since 1970. They are regular if three of the last seven gaps
// are about as long as the median, which backups by hand hardly are. They are overdue when the longest of these gaps,
// such as a weekend, has passed by half a usual one. After another week the schedule counts as given up.
func backupsOverdue(times []int64, now time.Time) (every, age time.Duration, overdue bool) {
	slices.Sort(times)
	var gaps []time.Duration
	for i := max(len(times)-7, 1); i < len(times); i++ {
		gaps = append(gaps, time.Duration(times[i]-times[i-1])*time.Second)
	}
	if len(gaps) == 0 {
		return 0, 0, false
	}
	slices.Sort(gaps)
	every, age = gaps[len(gaps)/2], now.Sub(time.Unix(times[len(times)-1], 0))
	usual := 0
	for _, gap := range gaps {
		if (gap - every).Abs() <= every/5 {
			usual++
		}
	}
	regular := usual >= 3 && every >= 30*time.Second
	late := age - slices.Max(gaps) - max(every/2, 5*time.Minute)
	return every, age, regular && late > 0 && late < 7*24*time.Hour
}
