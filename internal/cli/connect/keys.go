package connect

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/lib/crypt"
)

// KeyFlags are the flags of a command that reads an archive or backups.
type KeyFlags struct {
	crypt.Flags
	AllowUnencrypted bool
}

// AddTo defines --encryption-key and --allow-unencrypted.
func (k *KeyFlags) AddTo(flags *pflag.FlagSet) {
	k.Flags.AddTo(flags)
	AddAllowUnencrypted(flags, &k.AllowUnencrypted)
}

// AddAllowUnencrypted defines --allow-unencrypted for a command that reads.
func AddAllowUnencrypted(flags *pflag.FlagSet, allow *bool) {
	flags.BoolVar(allow, "allow-unencrypted", false, "with --encryption-key: also accept plain files, which anybody who can write there could have made")
}

// Keys are the opened KeyFlags.
type Keys struct {
	Ring             *crypt.Keyring // nil without --encryption-key
	AllowUnencrypted bool
}

// Open reads the key files. The caller closes the Ring.
func (k *KeyFlags) Open() (Keys, error) {
	ring, err := k.Flags.Open()
	return Keys{ring, k.AllowUnencrypted}, err
}

// ServiceKeys returns the keys of this machine's member. They are empty if this user cannot learn them.
func ServiceKeys() crypt.Flags { return crypt.FlagsFrom(ServiceSetting) }

// RefusesPlain reports whether plain files must not be used.
func (k Keys) RefusesPlain() bool { return k.Ring != nil && !k.AllowUnencrypted }

// RefuseKeyFlags returns an error if KeyFlags were given to a command that asks the members. needs is what the flags are for.
func RefuseKeyFlags(cmd *cobra.Command, needs string) error {
	for _, name := range []string{"encryption-key", "allow-unencrypted"} {
		if cmd.Flags().Changed(name) {
			return cmdline.BadArguments("--%s needs %s; the members read their archive with their own keys", name, needs)
		}
	}
	return nil
}
