package cmdline

import (
	"strconv"

	"github.com/spf13/pflag"

	"holdfast/internal/lib/timetext"
)

// TTLVar is flags.IntVar for a number of seconds that may also be given as a duration.
func TTLVar(flags *pflag.FlagSet, p *int, name string, value int, usage string) {
	flags.IntVar(p, name, value, usage+", in seconds or as a `duration` such as 10m")
	flag := flags.Lookup(name)
	flag.Value = ttlValue{flag.Value}
}

type ttlValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v ttlValue) Set(text string) error {
	seconds, err := timetext.ParseSeconds(text, 0)
	if err != nil {
		return err
	}
	return v.Value.Set(strconv.FormatInt(seconds, 10))
}
