package record

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/shell"
	"holdfast/internal/state/machine"
)

// A range deletion is one call that has deleted many keys without leases. Only the member that has taken the call
// records it. It is stored as an episode of two milliseconds, because readers take any other deletion for 0.5.0's.

// MinRangeDeletion is the number of keys from which a call is recorded.
const MinRangeDeletion = 20

// callSubject begins the subject of a range deletion. Its revision follows.
const callSubject = "call at revision "

func isRangeDeletion(e *recorded) bool {
	return event.Kind(e.Kind) == event.Deletions && strings.HasPrefix(e.Subject, callSubject)
}

var numbers = lazy.Regexp(`\d+`)

// jobOf is the same for calls that look like one job: they have one caller, one prefix apart from its numbers, and one
// order of magnitude. The caller alone is not enough, because a job and an operator may share a user and a machine.
func jobOf(e *recorded) string {
	return fmt.Sprintln(e.Culprit, numbers().ReplaceAllString(e.Topic, "0"), magnitudeOf(e))
}

// magnitudeOf returns a text such as "100 to 999" for the number of deleted keys.
func magnitudeOf(e *recorded) string {
	digits := len(fmt.Sprint(e.Amount))
	return "1" + strings.Repeat("0", digits-1) + " to " + strings.Repeat("9", digits)
}

// ReportRangeDeletion records what a call has deleted.
func (r *Record) ReportRangeDeletion(d machine.Deletion, method, caller string) {
	sum, prefix := sumOf(d), wholeSegments(d.Prefix)
	e := &recorded{
		Time: sum.from, Until: sum.until, Kind: string(event.Deletions), Subject: fmt.Sprint(callSubject, d.Revision),
		Text: fmt.Sprintf("%d keys were deleted at revision %d through %s, in one %s of %s",
			d.Keys, d.Revision, r.name, method, DescribeKeys(&row{Key: prefix, Below: true})),
		Culprit: " by " + caller, Topic: string(prefix), Amount: d.Keys,
		Advice: remedy.Undelete.Text(remedy.Shape{}, "{command}", undeleteCommand(string(prefix), int64(d.Revision))),
	}
	left := r.countJob(jobOf(e))
	if left == 1 {
		e.Advice = "more such calls may be left out for an hour. " + e.Advice
	} else {
		e.Advice = strings.ToLower(e.Advice[:1]) + e.Advice[1:] // it follows a semicolon
	}
	if left > 0 {
		r.update(e)
	}
}

// undeleteCommand returns the command that brings back the keys of one revision. With --written it leaves out what
// others have deleted since, so a shorter prefix is as good. The record escapes bytes that are no text, and the shell
// would not read them back. So the prefix ends before the first of them.
func undeleteCommand(prefix string, revision int64) string {
	for shell.Text(prefix) != prefix || len(shell.Command(prefix)) > maxRequestBytes {
		prefix = prefix[:len(prefix)-1]
	}
	words := []string{"holdfast", "undelete", fmt.Sprint("--at=", revision-1), fmt.Sprint("--written=", revision), "--prefix"}
	if strings.HasPrefix(prefix, "-") {
		words = append(words, "--")
	}
	return shell.Command(append(words, prefix)...)
}

// callsOfJobPerHour is one job's share of eventsPerHour, so that a frequent job leaves room for an accident.
const callsOfJobPerHour = 12

type jobCall struct {
	job string
	at  time.Time
}

// countJob counts a call, and returns how much of its job's share was left before it.
func (r *Record) countJob(job string) (left int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	left = callsOfJobPerHour
	for _, c := range r.mu.jobCalls {
		if c.job == job && time.Since(c.at) < time.Hour {
			left--
		}
	}
	if left > 0 {
		r.mu.jobCalls = append(r.mu.jobCalls[max(len(r.mu.jobCalls)-eventsPerHour, 0):], jobCall{job, time.Now()})
	}
	return left
}

// mergeRangeDeletions marks the bursts that range deletions explain, and all but the last of a job's regular calls.
func mergeRangeDeletions(events []*recorded) {
	calls := slices.DeleteFunc(slices.Clone(events), func(e *recorded) bool { return !isRangeDeletion(e) })
	for _, burst := range events {
		if !isDeletionBurst(burst) {
			continue
		}
		rest := burst.Amount
		for _, call := range calls {
			if call.Time >= burst.Time && call.Until <= burst.Until && strings.HasPrefix(call.Topic, burst.Topic) {
				rest -= call.Amount
			}
		}
		burst.Merged = rest < min(burst.Amount/10, int64(deletionRule.least))
	}
	for _, s := range findSchedules(calls, jobOf) {
		if s.interval < intervalMillis {
			continue // a script deletes one prefix after another, and each needs its own command
		}
		s.last.Culprit += s.describe()
		if slices.ContainsFunc(s.earlier, func(e *recorded) bool { return e.Topic != s.last.Topic }) {
			s.last.Culprit += ", with other numbers in the prefix"
		}
		for _, e := range s.earlier {
			e.Merged = true
		}
	}
}
