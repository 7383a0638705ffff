package tenancy

import (
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// Status is what a member knows about a tenant.
type Status struct {
	*auth.Tenant
	Usage      Usage
	RecentRate int64          // bytes that were put in a second, averaged over about a minute
	Refusals   [limits]uint64 // since the store was opened
	Refusing   [limits]bool   // a request was refused within refusingTime
	// The sum and the maximum of the watches over the members, or 0 if they are unknown. When members stop, their
	// clients' watches move to the others, and one beyond the limit is lost for good.
	AllWatches, MostWatches int64
}

// Warning says that a tenant is near or at a limit.
type Warning struct {
	Tenant        string
	Limit         Limit
	Used, Allowed int64 // for Rate: the debt and the burst
	Reached       bool  // nothing more fits, or a request was refused lately

	limits command.TenantLimits
	sum    int64 // of the watches at all members, if only that is near the limit
}

// Warnings returns the limits of which the tenant uses four fifths or more, or which have refused a request lately.
func (s *Status) Warnings() (list []Warning) {
	l, u := s.Limits, s.Usage
	near := func(used, allowed int64) bool { return allowed > 0 && 5*used >= 4*allowed }
	add := func(limit Limit, used, allowed int64) (added bool) {
		if added = near(used, allowed) || allowed > 0 && s.Refusing[limit]; added {
			list = append(list, Warning{s.Name, limit, used, allowed, used >= allowed || s.Refusing[limit], l, 0})
		}
		return added
	}
	add(Size, u.Size, l.Size)
	if l.Rate > 0 {
		add(Rate, u.Debt, Burst(l))
	}
	add(Leases, u.Leases, l.Leases)
	onlySumIsNear := near(s.AllWatches, l.Watches) && !near(s.MostWatches, l.Watches) // or that member warns
	if !add(Watches, u.Watches, l.Watches) && onlySumIsNear {
		list = append(list, Warning{s.Name, Watches, u.Watches, l.Watches, false, l, s.AllWatches})
	}
	return list
}

// String returns a sentence without the full stop.
func (w Warning) String() string {
	if w.Reached {
		return fmt.Sprintf("tenant %q has reached its limit of %s", w.Tenant, describe(w.Limit, w.limits))
	}
	text := fmt.Sprintf("tenant %q is near its limit of %s", w.Tenant, describe(w.Limit, w.limits))
	if w.sum > 0 {
		text += fmt.Sprintf(", with %d at all members together", w.sum)
	}
	return text
}

// describe returns the value of a limit with its unit.
func describe(limit Limit, l command.TenantLimits) string {
	switch limit {
	case Size:
		return humanize.IBytes(uint64(l.Size)) + " of keys and values"
	case Rate:
		return humanize.IBytes(uint64(l.Rate)) + " of puts a second"
	case Leases:
		return english.Plural(int(l.Leases), "lease", "leases")
	}
	return english.Plural(int(l.Watches), "watch", "watches") + " at one member"
}

// The errors that a Refusal wraps. Clients get etcd's errors for the first two.
var (
	ErrSize = errors.New("the size of a tenant is exceeded")
	ErrRate = errors.New("the rate of a tenant is exceeded")
)

// Refusal is the error for a request that does not fit into a limit.
type Refusal struct {
	Tenant *auth.Tenant
	Limit  Limit
}

func (r *Refusal) Error() string {
	reached := Warning{Tenant: r.Tenant.Name, Limit: r.Limit, Reached: true, limits: r.Tenant.Limits}
	return fmt.Sprintf("%v; use less, or have root raise it with \"holdfast tenant set %s --%v\"",
		reached, r.Tenant.Name, r.Limit)
}

// Unwrap returns ErrSize, ErrRate or nil.
func (r *Refusal) Unwrap() error { return [limits]error{Size: ErrSize, Rate: ErrRate}[r.Limit] }
