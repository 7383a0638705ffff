package record

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/shell"
)

// A Failure is a way in which calls or connections fail that may show a fault. They are counted exactly, because one
// client that is locked out sends too few for the sample of a busy member.
type Failure struct {
	// Reason is one of a fixed set of texts, so that it quotes no request (R4) and the reasons stay few.
	Reason     string
	Connection bool // it was refused before any call
	Denied     bool // because of who the client is
	// User is the existing user or the owner of the trusted certificate that was denied, if any. Each has a series of
	// its own, so that a stranger who fails more often does not hide an application that is locked out.
	User string
}

// failures are those of one period.
type failures map[Failure]*failureCount

type failureCount struct {
	count int
	rows  []*row // of the first maxFailureRows
}

const maxFailureRows = 200

// Beyond maxFailures in a period, further users share a series.
const maxFailures = 32

// lockOutPause is the longest pause within a series of denials. gRPC waits up to two minutes before it connects again.
const lockOutPause = 3 * time.Minute

// AddFailure counts a failure. describe returns its client and its keys, and is called only for some.
func (s *Sampler) AddFailure(f Failure, describe func() *holdfastpb.ClientLoad) {
	f.User = cleanText(f.User, maxNameBytes)
	s.mu.Lock()
	if s.mu.failures[f] == nil && len(s.mu.failures) >= maxFailures {
		f.User = ""
	}
	wanted := s.mu.failures[f] == nil || len(s.mu.failures[f].rows) < maxFailureRows
	s.mu.Unlock()
	var r *row
	if wanted { // without the lock, which the applier takes too
		r = describe()
		r.Errors = 1
		Prepare(r, 1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.failures == nil {
		s.mu.failures = failures{}
	}
	c := s.mu.failures[f]
	if c == nil {
		c = new(failureCount)
		s.mu.failures[f] = c
	}
	if c.count++; r != nil {
		c.rows = append(c.rows, r)
	}
}

// inspectFailures reports bursts of failures. Each reason has its own average, so that a client that fails all day
// neither hides another error nor gets the blame for it.
func (d *detector) inspectFailures(to *Record, p *holdfastpb.Period, failed failures) {
	for f := range failed {
		if d.failed[f] == nil {
			d.failed[f] = &burst{periods: d.load.periods} // the earlier periods had none
		}
	}
	for f, b := range d.failed {
		rule, now := failureRule, cmp.Or(failed[f], new(failureCount))
		if f.Denied {
			rule.pause = lockOutPause
		}
		if f.Connection && f.User != "" {
			rule.least = 1 // the refusal of a trusted certificate is no typing error, and no attempt will succeed
		}
		r := b.observe(rule, p, float64(now.count), now.rows)
		if f.Denied && b.run == nil {
			delete(d.failed, f) // it has no average to keep, and users come and go
		}
		if r == nil {
			continue
		}
		topic := f.Reason
		if f.User != "" {
			topic += ": " + f.User
		}
		e := r.episode(event.Errors, to.name+" "+topic, "%.0f calls failed on %s within %s%s; the error was %q",
			r.total, to.name, r.length(), blame(r.rows, byErrors), f.Reason)
		if f.Connection {
			e.Text = fmt.Sprintf("%s to %s failed within %s, mostly from %s: %s",
				shell.Count(e.Amount, "connection"), to.name, r.length(),
				describeOwner(heaviest(r.rows, byErrors)), f.Reason)
		}
		e.Topic = topic
		to.update(e)
	}
}

// describeOwner names the client of a connection. Its user is the name in a trusted certificate.
func describeOwner(r *row) string {
	who := "a client"
	if r.GetUser() != "" {
		who = "the certificate of " + r.User
	} else if r.GetSeveralUsers() || r.GetSeveralAddresses() {
		who = "several clients"
	}
	return who + at(r.GetAddress())
}
