package cmdline

import (
	"time"

	"github.com/spf13/pflag"

	"holdfast/internal/lib/timetext"
)

// DurationVar is flags.DurationVar for a flag that also accepts days and weeks.
func DurationVar(flags *pflag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	flags.DurationVar(p, name, value, usage)
	flag := flags.Lookup(name)
	flag.Value = durationValue{flag.Value}
	if value == 0 {
		flag.DefValue = "0" // pflag leaves "0s" out of the help only for its own type
	}
}

type durationValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v durationValue) Set(text string) error {
	d, err := timetext.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}
