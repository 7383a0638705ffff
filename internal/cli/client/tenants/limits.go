package tenants

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/sizetext"
)

// unlimited is how flags and tables spell a limit of 0. The flags refuse 0, which a reader may take for "nothing".
const unlimited = "unlimited"

// limitFlag is a limit that stays nil unless its flag is given.
type limitFlag struct {
	limit   **int64
	parse   func(string) (int64, error)
	example string
}

func (f limitFlag) String() string { return "" }
func (f limitFlag) Type() string   { return "limit" }

// Set implements pflag.Value.
func (f limitFlag) Set(text string) error {
	var n int64
	if text != unlimited {
		var err error
		if n, err = f.parse(text); err != nil || n < 1 {
			return errors.New("give a positive number, such as " + f.example + ", or " + unlimited)
		}
	}
	*f.limit = &n
	return nil
}

// addLimitFlags defines the flags for the limits, and returns the limits that they fill.
func addLimitFlags(cmd *cobra.Command) *holdfastpb.TenantLimits {
	limits, flags := &holdfastpb.TenantLimits{}, cmd.Flags()
	count := func(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) }
	rate := func(text string) (int64, error) { return sizetext.Parse(strings.TrimSuffix(text, "/s")) }
	flags.Var(limitFlag{&limits.Size, sizetext.Parse, "16Mi"}, "size",
		"`bytes` of the live keys and values under the prefix, or unlimited")
	flags.Var(limitFlag{&limits.Rate, rate, "64Ki"}, "rate",
		"`bytes` that may be put under the prefix in a second, on average, or unlimited")
	flags.Var(limitFlag{&limits.Leases, count, "1000"}, "leases", "`number` of leases, or unlimited")
	flags.Var(limitFlag{&limits.Watches, count, "1000"}, "watches", "`number` of watches at each member, or unlimited")
	return limits
}

// amounts are a tenant's limits or its usage in JSON. A limit of 0 means none.
type amounts struct {
	Size    int64 `json:"size"`
	Rate    int64 `json:"rate"`
	Leases  int64 `json:"leases"`
	Watches int64 `json:"watches"`
}

func limitsOf(t *holdfastpb.Tenant) amounts {
	l := t.GetLimits()
	return amounts{l.GetSize(), l.GetRate(), l.GetLeases(), l.GetWatches()}
}

// texts returns the amounts with their units. Those are binary, so that --size=16Mi shows as 16 MiB.
func (a amounts) texts() []string {
	size := func(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }
	return []string{size(a.Size), size(a.Rate) + "/s", fmt.Sprint(a.Leases), fmt.Sprint(a.Watches)}
}

// limitTexts is like texts, for limits.
func (a amounts) limitTexts() []string {
	texts := a.texts()
	for i, n := range []int64{a.Size, a.Rate, a.Leases, a.Watches} {
		if n == 0 {
			texts[i] = unlimited
		}
	}
	return texts
}

func describeLimits(t *holdfastpb.Tenant) string {
	texts := limitsOf(t).limitTexts()
	return fmt.Sprintf("size %s, rate %s, leases %s, watches %s", texts[0], texts[1], texts[2], texts[3])
}

// differ reports whether t has another value for a limit that is given in wanted.
func differ(t *holdfastpb.Tenant, wanted *holdfastpb.TenantLimits) bool {
	has := limitsOf(t)
	other := func(want *int64, value int64) bool { return want != nil && *want != value }
	bytesDiffer := other(wanted.Size, has.Size) || other(wanted.Rate, has.Rate)
	return bytesDiffer || other(wanted.Leases, has.Leases) || other(wanted.Watches, has.Watches)
}
