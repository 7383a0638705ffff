package crypt

import (
	"errors"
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
	set.StringSliceVar(&f.Keys, "encryption-key", listIn(os.Getenv(keyVariable)),
		"files with master keys or the private half of a recovery key, or unix:// addresses of KMS v2 plugins")
}

// AddRecoveryTo defines --recovery-key, for a command that writes encrypted files.
func (f *Flags) AddRecoveryTo(set FlagSet) {
	set.StringSliceVar(&f.RecoveryKeys, "recovery-key", listIn(os.Getenv(recoveryVariable)),
		"files with public recovery keys, whose private halves also open what this command encrypts")
}

// ErrEmptyFlag refuses to write plain data after an empty --encryption-key, as an unset variable leaves it in a script.
var ErrEmptyFlag = errors.New("--encryption-key is empty, so the data would not be encrypted; give it a key, or leave the flag out")

// Empty reports whether --encryption-key was given without a value. An empty variable counts as absent.
func (f *Flags) Empty() bool { return f.Keys != nil && len(f.Keys) == 0 }

// Open returns the keyring of the flags, or nil if they are empty. The caller closes it.
func (f *Flags) Open() (*Keyring, error) { return Open(f.Keys, f.RecoveryKeys) }

// FlagsFrom returns the keys of a member whose variables lookup returns.
func FlagsFrom(lookup func(variable string) string) Flags {
	return Flags{listIn(lookup(keyVariable)), listIn(lookup(recoveryVariable))}
}

const (
	keyVariable      = "HOLDFAST_ENCRYPTION_KEY"
	recoveryVariable = "HOLDFAST_RECOVERY_KEY"
)

func listIn(value string) (items []string) {
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
