package cmdline

import (
	"testing"

	"github.com/spf13/pflag"
)

// Flags accept the units of the settings, and plain numbers keep their meaning.
func TestSizeVar(t *testing.T) {
	flags, size := pflag.NewFlagSet("", pflag.ContinueOnError), 0
	SizeVar(flags, &size, "size", 0, "")
	for text, want := range map[string]int{"8MB": 8e6, "2MiB": 2 << 20, "0x1B": 27, "010": 8, "-1": -1} {
		if err := flags.Set("size", text); err != nil || size != want {
			t.Errorf("%s is %d: %v", text, size, err)
		}
	}
	if flags.Set("size", "8 apples") == nil {
		t.Error("an unknown unit is accepted")
	}
}
