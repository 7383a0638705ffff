package client

import (
	"os"
	"slices"
	"sort"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// envPrefixes are the prefixes of the variables for settings. The first variable that is not empty counts.
var envPrefixes = []string{"HOLDFASTCTL_", "ETCDCTL_"}

// envIgnored lists variables with such a prefix that belong to no flag. ETCDCTL_API selected one of
// two programs in the past, and the watch command reads its keys from the next two. etcdctl has no contexts.
// Only a few commands have the last two.
var envIgnored = []string{"API", "WATCH_KEY", "WATCH_RANGE_END", "CONTEXT", "TO_PASSWORD", "AGAINST_PASSWORD"}

// applyEnvironment takes each setting of cmd that is not on the command line from its environment variable. An invalid
// value is refused. A variable that belongs to no setting causes a warning, because it is probably misspelt.
// The variables of the settings in ignored are not read.
func applyEnvironment(cmd *cobra.Command, ignored ...string) error {
	known := map[string]bool{}
	for _, prefix := range envPrefixes {
		for _, name := range envIgnored {
			known[prefix+name] = true
		}
	}
	var failure error
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[settingAnnotation] == nil {
			return
		}
		for _, prefix := range envPrefixes {
			known[envName(prefix, f.Name)] = true
		}
		if f.Changed || failure != nil || slices.Contains(ignored, f.Name) {
			return
		}
		for _, prefix := range envPrefixes {
			name := envName(prefix, f.Name)
			value := os.Getenv(name)
			if value == "" {
				continue
			}
			if !slices.Contains(verbatimFlags, f.Name) {
				if value, failure = normalizeText(cmd, name, value); failure != nil {
					return
				}
				if value == "" {
					continue
				}
			} else if strings.HasSuffix(value, "\r") {
				warn(cmd, "%s ends in a carriage return, which counts as a part of it; if it comes from a file that was saved on "+
					"Windows, save it with Unix line endings.", name)
			}
			if err := cmd.Flags().Set(f.Name, value); err != nil {
				failure = badArguments("the environment variable %s=%q is not valid for the flag --%s: %w", name, value, f.Name, err)
			}
			return
		}
	})
	if failure == nil {
		warnUnknown(cmd, known)
	}
	return failure
}

func envName(prefix, flag string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func warnUnknown(cmd *cobra.Command, known map[string]bool) {
	var unknown []string
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		for _, prefix := range envPrefixes {
			if strings.HasPrefix(name, prefix) && !known[name] {
				unknown = append(unknown, name)
			}
		}
	}
	sort.Strings(unknown)
	for _, name := range unknown {
		warn(cmd, "the environment variable %s matches no setting and is ignored; unset it or correct its name.", name)
	}
}
