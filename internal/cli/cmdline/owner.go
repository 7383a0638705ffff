package cmdline

import (
	"github.com/spf13/cobra"

	"holdfast/internal/lib/fileowner"
)

// WarnOfOwner warns if root has made private files at path, in another user's directory. Each command that creates
// such files calls it.
func WarnOfOwner(cmd *cobra.Command, path string) {
	if warning := fileowner.Warning(path); warning != "" {
		Warn(cmd, "%s", warning)
	}
}
