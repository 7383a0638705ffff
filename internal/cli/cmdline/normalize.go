package cmdline

import (
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// VerbatimFlags are the flags whose text is never changed. Keys may contain any bytes, and a user may
// have been created with a password from the same file.
var VerbatimFlags = []string{"prefix", "dest-prefix", "namespace", "experimental-leasing-prefix", "resolver-prefix",
	"user", "password", "dest-user", "dest-password", "new-user-password", "to-user", "to-password", "against-user", "against-password"}

// NormalizeFlags removes line ends from the values of string flags, with a warning, and refuses other control
// characters. Line ends appear if a shell reads variables from a file that was saved on Windows.
func NormalizeFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if err != nil || slices.Contains(VerbatimFlags, f.Name) {
			return
		}
		if texts, ok := f.Value.(pflag.SliceValue); ok {
			all := slices.Clone(texts.GetSlice())
			for i := range all {
				if all[i], err = NormalizeText(cmd, "--"+f.Name, all[i]); err == nil {
					err = checkPathFlag(f, all[i])
				}
				if err != nil {
					return
				}
			}
			if !slices.Equal(all, texts.GetSlice()) {
				err = texts.Replace(all)
			}
			return
		}
		if f.Value.Type() != "string" {
			return
		}
		var text string
		if text, err = NormalizeText(cmd, "--"+f.Name, f.Value.String()); err == nil && text != f.Value.String() {
			err = f.Value.Set(text)
		}
		if err == nil {
			err = checkPathFlag(f, text)
		}
	})
	return err
}

// NormalizeText removes line ends from the end of text, with a warning, and
// refuses other control characters. It makes an exception if the text names a
// file that exists only in that spelling. what names the text in messages.
func NormalizeText(cmd *cobra.Command, what, text string) (string, error) {
	trimmed := strings.TrimRight(text, "\r\n")
	if trimmed != text {
		if !Exists(trimmed) && Exists(text) {
			Warn(cmd, "%s is %q, which ends in a line break and exists; rename it to %q.", what, text, trimmed)
			return text, nil
		}
		Warn(cmd, "%s ends in a line break, which is left out; if the value comes from a file that was saved on Windows, save it "+
			"with Unix line endings.", what)
	}
	if at := strings.IndexFunc(trimmed, unicode.IsControl); at >= 0 && !Exists(trimmed) {
		return "", BadArguments("%s is %q, but must not hold control characters: remove what comes after %d bytes", what, trimmed, at)
	}
	return trimmed, nil
}

// Exists reports whether there is a file or a link at path.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return path != "" && err == nil
}
