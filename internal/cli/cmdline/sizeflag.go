package cmdline

import (
	"errors"
	"strconv"

	"github.com/spf13/pflag"

	"holdfast/internal/lib/sizetext"
)

// SizeVar is flags.IntVar for a number of bytes, which may have a unit.
func SizeVar(flags *pflag.FlagSet, p *int, name string, value int, usage string) {
	flags.IntVar(p, name, value, usage)
	flag := flags.Lookup(name)
	flag.Value = sizeValue{flag.Value}
}

type sizeValue struct{ pflag.Value }

// Set implements pflag.Value.
func (v sizeValue) Set(text string) error {
	size, err := sizetext.Parse(text)
	if err != nil {
		return errors.New("give a number of bytes, such as 1048576 or 64MiB")
	}
	return v.Value.Set(strconv.FormatInt(size, 10))
}
