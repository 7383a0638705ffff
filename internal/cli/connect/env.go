package connect

import (
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/cli/cmdline"
)

// EnvPrefixes are the prefixes of the variables for settings. The first variable that is not empty counts.
var EnvPrefixes = []string{"HOLDFASTCTL_", "ETCDCTL_"}

// envIgnored lists variables with such a prefix that belong to no flag. ETCDCTL_API selected one of
// two programs in the past, and the watch command reads its keys from the next two. etcdctl has no contexts.
// Only a few commands have the last two.
var envIgnored = []string{"API", "WATCH_KEY", "WATCH_RANGE_END", "CONTEXT", "TO_PASSWORD", "AGAINST_PASSWORD"}

// ApplyEnvironment takes each setting of cmd that is not on the command line from its environment variable. An invalid
// value is refused. A variable that belongs to no setting causes a warning, because it is probably misspelt.
// The variables of the settings in ignored are not read.
func ApplyEnvironment(cmd *cobra.Command, ignored ...string) (err error) {
	known := slices.Clone(envIgnored)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Annotations[SettingAnnotation] == nil {
			return
		}
		known = append(known, EnvName("", f.Name))
		if !f.Changed && err == nil && !slices.Contains(ignored, f.Name) {
			err = applyVariable(cmd, f.Name)
		}
	})
	if err == nil {
		warnUnknown(cmd, known)
	}
	return err
}

// applyVariable sets a flag from the first of its variables that is not empty.
func applyVariable(cmd *cobra.Command, flag string) (err error) {
	for _, prefix := range EnvPrefixes {
		name := EnvName(prefix, flag)
		value := os.Getenv(name)
		if !slices.Contains(cmdline.VerbatimFlags, flag) {
			if value, err = cmdline.NormalizeText(cmd, name, value); err != nil {
				return err
			}
		} else if strings.HasSuffix(value, "\r") {
			cmdline.Warn(cmd, "%s ends in a carriage return, which counts as a part of it; if it comes from a file that was saved on "+
				"Windows, save it with Unix line endings.", name)
		}
		if value == "" {
			continue
		}
		if err := cmd.Flags().Set(flag, value); err != nil {
			return cmdline.BadArguments("the environment variable %s=%q is not valid for the flag --%s: %w", name, value, flag, err)
		}
		break
	}
	return nil
}

// EnvName returns the name of the environment variable for a flag.
func EnvName(prefix, flag string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// EnvSetting returns the first variable of a setting that is not empty, unchanged.
func EnvSetting(flag string) string {
	_, value := envVariable(flag)
	return value
}

// envVariable is like EnvSetting, and also returns the name of the variable.
func envVariable(flag string) (name, value string) {
	for _, prefix := range EnvPrefixes {
		if name = EnvName(prefix, flag); os.Getenv(name) != "" {
			break
		}
	}
	return name, os.Getenv(name)
}

// warnUnknown warns of the variables in which none of the known names follows the prefix.
func warnUnknown(cmd *cobra.Command, known []string) {
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		name, _, _ := strings.Cut(entry, "=")
		for _, prefix := range EnvPrefixes {
			if setting, ours := strings.CutPrefix(name, prefix); ours && !slices.Contains(known, setting) {
				cmdline.Warn(cmd, "the environment variable %s matches no setting and is ignored; unset it or correct its name.", name)
			}
		}
	}
}
