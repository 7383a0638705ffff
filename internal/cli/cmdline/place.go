package cmdline

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/config"
	"holdfast/internal/lib/lazy"
)

// A URL or "-" is also a valid path. A command that took it as one would write to a folder that nobody looks at, and
// report success. So each argument and flag that names a place goes through one of these functions.

// NormalizePath is like NormalizeFlags, for a path in an argument. It refuses a URL.
func NormalizePath(cmd *cobra.Command, path string) (string, error) {
	if err := refuseURL("the path", path); err != nil {
		return "", err
	}
	return NormalizeText(cmd, "the path", path)
}

// NormalizePlace is like NormalizeFlags, for an argument that is a folder or a URL.
func NormalizePlace(cmd *cobra.Command, place string) (string, error) {
	place, err := NormalizeText(cmd, "the path", place)
	if err != nil {
		return "", err
	}
	return place, refusePipe("the path", place)
}

// NormalizeFolder is NormalizePath for a folder, which cannot be "-".
func NormalizeFolder(cmd *cobra.Command, path string) (string, error) {
	if err := refuseURL("the path", path); err != nil {
		return "", err
	}
	return NormalizePlace(cmd, path)
}

// checkPathFlag refuses a URL or "-" as the value of a flag that is marked as the name of a folder or a file.
func checkPathFlag(f *pflag.Flag, value string) error {
	_, folder := f.Annotations[cobra.BashCompSubdirsInDir]
	_, file := f.Annotations[cobra.BashCompFilenameExt]
	if !folder && !file {
		return nil
	}
	if err := refuseURL("--"+f.Name, value); err != nil {
		return err
	}
	return refusePipe("--"+f.Name, value)
}

const onlyArchive = "To keep copies in a bucket, start the members with --archive=s3://BUCKET/PREFIX."

// remotePath matches a URL whose two slashes a script has cleaned to one, and the host:/path of scp. A drive of Windows
// has a single letter.
var remotePath = lazy.Regexp(`^[\w.@-]{2,}:/`)

func refuseURL(what, path string) error {
	if !config.IsURL(path) && !remotePath().MatchString(path) {
		return nil
	}
	return &Error{Code: ExitBadArguments, Hint: onlyArchive,
		Err: fmt.Errorf("%s is the URL %q, but this command needs a path on this machine", what, path)}
}

func refusePipe(what, path string) error {
	if path != "-" {
		return nil
	}
	return &Error{Code: ExitBadArguments, Hint: "\"holdfast snapshot save -\" writes to a pipe. " + onlyArchive,
		Err: fmt.Errorf("%s is \"-\", but this command cannot use a pipe", what)}
}
