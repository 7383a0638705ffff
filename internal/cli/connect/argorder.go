package connect

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// CommandFirst moves the client's flags that precede the command to the position after it, because the root command has
// other flags. etcdctl allows both positions. ok is false unless args begin with flags of the client and then a word.
func CommandFirst(args []string) (ordered []string, ok bool) {
	rest := WithoutLeadingFlags(args)
	flags := args[:len(args)-len(rest)]
	if len(flags) == 0 || len(rest) == 0 || strings.HasPrefix(rest[0], "-") {
		return nil, false
	}
	return slices.Concat(rest[:1], flags, rest[1:]), true
}

// WithoutLeadingFlags returns args from the first one that is neither a flag of the client nor the value of one.
func WithoutLeadingFlags(args []string) []string {
	if len(args) == 0 || !strings.HasPrefix(args[0], "-") {
		return args // without the work of defining the flags
	}
	flags := ClientFlags()
	n := 0
	for n < len(args) && strings.HasPrefix(args[n], "-") {
		f, hasValue := lookupFlag(flags, args[n])
		if f == nil {
			break
		}
		if n++; !hasValue && f.NoOptDefVal == "" {
			n++ // the flag's value
		}
	}
	return args[min(n, len(args)):]
}

// SplitClientFlags separates the client's flags from the other arguments, for a command that is printed. It returns
// the flags as --name=value, without any password. The printed command asks for that.
func SplitClientFlags(args []string) (given, others []string) {
	flags := ClientFlags()
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			return given, append(others, args[i:]...)
		}
		f, hasValue := lookupFlag(flags, args[i])
		if f == nil || !strings.HasPrefix(args[i], "-") {
			others = append(others, args[i])
			continue
		}
		value := f.NoOptDefVal
		switch {
		case hasValue && strings.HasPrefix(args[i], "--"):
			_, value, _ = strings.Cut(args[i], "=")
		case hasValue:
			value = strings.TrimPrefix(args[i][len("-w"):], "=")
		case value == "" && i+1 < len(args):
			i++
			value = args[i]
		}
		if f.Name == "user" {
			value, _, _ = strings.Cut(value, ":")
		}
		if f.Name != "password" && f.Name != "auth-jwt-token" {
			given = append(given, "--"+f.Name+"="+value)
		}
	}
	return given, others
}

// lookupFlag returns the flag that an argument such as --name=value or -w
// names, or nil. hasValue reports whether the argument includes the value.
func lookupFlag(flags *pflag.FlagSet, arg string) (f *pflag.Flag, hasValue bool) {
	if name, long := strings.CutPrefix(arg, "--"); long {
		name, _, hasValue = strings.Cut(name, "=")
		return flags.Lookup(name), hasValue
	}
	if len(arg) < 2 {
		return nil, false
	}
	return flags.ShorthandLookup(arg[1:2]), len(arg) > 2
}
