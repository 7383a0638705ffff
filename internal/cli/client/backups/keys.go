package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/feature/recovery/backup"
	"holdfast/internal/lib/crypt"
)

// errNeedsKey means that the cluster is encrypted, and that the backup would not be.
var errNeedsKey = errors.New("the cluster encrypts its data, and this command has no key")

// backupKeys are the keys with which one run encrypts its file.
type backupKeys struct {
	connect.Keys
	// ofService is true for the keys of this machine's member. They cannot be a slip of the operator, so if they do not
	// open the last backup, they were rotated.
	ofService bool
}

// openKeys opens the keys that the flags name. The caller closes the Ring.
func openKeys(flags *connect.KeyFlags) (k backupKeys, err error) {
	if flags.Empty() && !flags.AllowUnencrypted {
		return k, cmdline.BadArguments("%v", crypt.ErrEmptyFlag)
	}
	if len(flags.Keys) > 0 && flags.AllowUnencrypted {
		return k, cmdline.BadArguments("--allow-unencrypted is for a backup without a key, " +
			"but --encryption-key or HOLDFAST_ENCRYPTION_KEY names one")
	}
	k.Keys, err = flags.Open()
	k.ofService = k.Ring != nil && slices.Equal(flags.Keys, connect.ServiceKeys().Keys)
	return k, err
}

// undecided reports whether the command line has neither given a key nor allowed a plain backup.
func (k *backupKeys) undecided() bool { return k.Ring == nil && !k.AllowUnencrypted }

// takeFromService opens the keys of this machine's member. If it has none, the error is the refusal, with its reason.
func (k *backupKeys) takeFromService(reason error) (err error) {
	flags := connect.ServiceKeys()
	if k.Ring, err = flags.Open(); k.Ring != nil {
		k.ofService = true
		return nil
	}
	if err != nil {
		reason = fmt.Errorf("%w; the key of this machine's member cannot be used: %w", reason, err)
	}
	return &cmdline.Error{Code: cmdline.ExitFailed, Err: reason,
		Hint: "Nothing was written. Add --encryption-key, or --allow-unencrypted if you want a plain backup."}
}

// useFor makes dir encrypt the next file. A forgotten or wrong key must not begin a chain that is plain, or that the
// usual key does not open. With full, the operator has said that the key is meant.
func (k *backupKeys) useFor(ctx context.Context, dir *backup.Dir, full bool) error {
	if k.undecided() {
		if encrypted := dir.CheckKeys(ctx); encrypted != nil {
			if err := k.takeFromService(encrypted); err != nil {
				return err
			}
		}
	}
	if err := dir.UseKeys(ctx, k.Ring); err != nil || k.Ring == nil || k.ofService || full {
		return err
	}
	if err := dir.CheckKeys(ctx); err != nil {
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: err,
			Hint: "Nothing was written. If the key was replaced on purpose, add --full once."}
	}
	return nil
}
