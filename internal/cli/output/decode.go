package output

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/lib/kubeobject"
	"holdfast/internal/lib/shell"
)

// AddDecodeFlags defines the flags that show Kubernetes objects as YAML. The printer reads them.
func AddDecodeFlags(cmd *cobra.Command) {
	cmd.Flags().Bool("decode", false, "show the values that kube-apiserver has stored as YAML")
	cmd.Flags().Bool("show-managed-fields", false, "with --decode, also show metadata.managedFields")
}

// decodeOptions returns how cmd decodes values, or nil if it does not.
func decodeOptions(g *Flags, cmd *cobra.Command) (*kubeobject.Options, error) {
	set := func(name string) bool { on, _ := cmd.Flags().GetBool(name); return on }
	switch {
	case !set("decode") && set("show-managed-fields"):
		return nil, cmdline.BadArguments("--show-managed-fields needs --decode")
	case !set("decode"):
		return nil, nil
	case g.WriteOut != Simple || g.Hex:
		return nil, cmdline.BadArguments("--decode is only for --write-out=simple, without --hex")
	case set("keys-only"):
		return nil, cmdline.BadArguments("--decode shows values, but --keys-only leaves them out")
	}
	return &kubeobject.Options{ManagedFields: set("show-managed-fields")}, nil
}

// Value returns the value of a key as --hex or --decode ask for it.
func (p *Printer) Value(key, value []byte) []byte {
	if p.decode == nil {
		return p.Encoded(value)
	}
	object, err := kubeobject.Decode(value, *p.decode)
	if err != nil {
		if !errors.Is(err, kubeobject.ErrNoObject) {
			cmdline.Warn(p.cmd, "%s is shown as it is stored: %v.", shell.Text(key), err)
		}
		return value
	}
	if p.ValueOnly { // several objects form one YAML stream
		object.YAML = "---\n" + object.YAML
	}
	return []byte(strings.TrimSuffix(object.YAML, "\n"))
}
