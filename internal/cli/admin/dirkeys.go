package admin

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/storage/datadir"
)

// withDirectory opens the data directory of a stopped member read-only, and
// calls read. With o.Keys.Optional, it does so even if the keys cannot decrypt the
// store.
func withDirectory(path string, keys *crypt.Flags, o datadir.Options, read func(*datadir.Dir) error) (err error) {
	ring, err := keys.Open()
	if err != nil {
		return err
	}
	defer ring.Close()
	o.ReadOnly, o.Keys.Ring = true, ring
	d, err := datadir.Open(vfs.Default, path, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.Fresh() {
		return fmt.Errorf("%s holds no member yet: there is nothing to inspect", path)
	}
	return read(d)
}

// newDirKeys has the flags that encrypt a new data directory.
type newDirKeys struct {
	crypt.Flags
	encrypt bool
	scratch string
	check   func() error // refuses an invalid variable that the flag does not override
}

// addTo adds the encryption flags to c. HOLDFAST_ENCRYPT_DATA_DIR sets the
// default of --encrypt-data-dir. An invalid value is reported later, by
// k.check, because the flag may still override it.
func (k *newDirKeys) addTo(c *cobra.Command) {
	k.AddTo(c.Flags())
	k.AddRecoveryTo(c.Flags())
	text := cmp.Or(os.Getenv("HOLDFAST_ENCRYPT_DATA_DIR"), "true")
	encrypt, err := strconv.ParseBool(text)
	k.check = func() error {
		if err != nil && !c.Flags().Changed("encrypt-data-dir") {
			return cmdline.BadArguments("HOLDFAST_ENCRYPT_DATA_DIR is %q, and must be true or false", text)
		}
		return nil
	}
	c.Flags().BoolVar(&k.encrypt, "encrypt-data-dir", encrypt, "with false, the new directory is unencrypted although there is an --encryption-key")
}

// addScratchTo adds the flag for the commands that read etcd's files.
func (k *newDirKeys) addScratchTo(c *cobra.Command) {
	c.Flags().StringVar(&k.scratch, "scratch-dir", os.Getenv("HOLDFAST_SCRATCH_DIR"),
		"with --encryption-key: a `directory` in memory or on an encrypted volume, in which a compressed snapshot is unpacked")
	_ = c.MarkFlagDirname("scratch-dir")
}

// open sets the keys in o. The caller closes o.DirKeys.Ring.
func (k *newDirKeys) open(o *restore.Options) error {
	if err := k.check(); err != nil {
		return err
	}
	if k.Empty() && k.encrypt {
		return cmdline.BadArguments("%v", crypt.ErrEmptyFlag)
	}
	ring, err := k.Open()
	o.DirKeys, o.ScratchDir = datadir.KeyOptions{Ring: ring, Plain: !k.encrypt}, k.scratch
	return err
}

// keyWords returns the encryption flags of cmd as arguments, for the printed
// commands that start the new member or restore the others.
func keyWords(cmd *cobra.Command) (words []string) {
	for _, name := range []string{"encryption-key", "recovery-key"} {
		if values, _ := cmd.Flags().GetStringSlice(name); len(values) > 0 {
			words = append(words, "--"+name+"="+strings.Join(values, ","))
		}
	}
	if encrypt, err := cmd.Flags().GetBool("encrypt-data-dir"); err == nil && !encrypt {
		words = append(words, "--encrypt-data-dir=false")
	}
	return words
}
