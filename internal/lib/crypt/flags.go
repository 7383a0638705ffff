package crypt

import (
	"os"
	"strings"
)

// Flags are the flags of a command that reads or writes encrypted files. Their defaults come from the variables that
// a member reads, so a command in a member's container needs none.
type Flags struct {
	Keys         []string
	RecoveryKeys []string
}

// FlagSet is the part of a pflag.FlagSet that Flags needs.
type FlagSet interface {
	StringSliceVar(p *[]string, name string, value []string, usage string)
}

// AddTo defines --encryption-key.
func (f *Flags) AddTo(set FlagSet) {
	set.StringSliceVar(&f.Keys, "encryption-key", listIn("HOLDFAST_ENCRYPTION_KEY"),
		"files with master keys or the private half of a recovery key, or unix:// addresses of KMS v2 plugins")
}

// AddRecoveryTo defines --recovery-key, for a command that writes encrypted files.
func (f *Flags) AddRecoveryTo(set FlagSet) {
	set.StringSliceVar(&f.RecoveryKeys, "recovery-key", listIn("HOLDFAST_RECOVERY_KEY"),
		"files with public recovery keys, whose private halves also open what this command encrypts")
}

// Open returns the keyring of the flags, or nil if they are empty. The caller closes it.
func (f *Flags) Open() (*Keyring, error) { return Open(f.Keys, f.RecoveryKeys) }

func listIn(variable string) (items []string) {
	for item := range strings.SplitSeq(os.Getenv(variable), ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
