package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/charset"
	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/fileowner"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/timetext"
)

// keyCommand returns the commands for the keys of encryption at rest.
func (t *tool) keyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "key",
		Short: "Create and rotate the keys for encryption at rest, and show what they encrypt",
	}
	c.AddCommand(output.WithJSONFlag(keyNewCommand()), output.WithJSONFlag(keyRotateCommand()),
		output.WithJSONFlag(t.keyRetireCommand()), t.keyStatusCommand())
	return c
}

func keyNewCommand() *cobra.Command {
	var recovery bool
	c := &cobra.Command{
		Use:   "new FILE",
		Short: "Write a new master key, or a recovery key, to a file",
		Long: "Write a new master key to FILE, for --encryption-key. The file must not exist.\n\n" +
			"With --recovery, write the private half of a recovery key to FILE and the public half to FILE.pub. " +
			"Members get only the public half, as --recovery-key.",
		RunE: onePath("key new needs one argument, the file to write", func(cmd *cobra.Command, path string) error {
			if recovery {
				return newRecoveryKey(cmd, path)
			}
			key := crypt.NewMasterKey()
			if err := createKeyFile(path, key, 0o600); err != nil {
				return err
			}
			cmdline.WarnOfOwner(cmd, path)
			result := output.Object{"id": key.ID(), "file": path}
			return output.Result(cmd, result,
				"Wrote the master key %s. Start each member with --encryption-key=%s.\n"+
					"Keep a copy away from the members and their backups: without a key, the data is lost.\n",
				key.ID(), shell.Quote(path))
		}),
	}
	c.Flags().BoolVar(&recovery, "recovery", false, "write a recovery key: the private half to FILE, the public half to FILE.pub")
	return c
}

func newRecoveryKey(cmd *cobra.Command, path string) error {
	private, public := crypt.NewRecoveryKey()
	if err := createKeyFile(path, private, 0o600); err != nil {
		return err
	}
	if err := createKeyFile(path+".pub", public, 0o644); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	cmdline.WarnOfOwner(cmd, path)
	result := output.Object{"id": public.ID(), "file": path, "publicFile": path + ".pub"}
	return output.Result(cmd, result,
		"Wrote the recovery key %s. Give the members and \"holdfast backup\" --recovery-key=%s.\n"+
			"Move %s to a safe place. To open data with it, give it as --encryption-key.\n",
		public.ID(), shell.Quote(path+".pub"), shell.Quote(path))
}

func createKeyFile(path string, key crypt.FileKey, mode fs.FileMode) error {
	err := directory.CreateFile(path, keyEntry(key), mode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists, and data may depend on it; \"holdfast key rotate\" adds a master key to a file", path)
	}
	return err
}

// keyEntry returns the lines for key in a key file. The comment has the id that messages use.
func keyEntry(key crypt.FileKey) []byte {
	return fmt.Appendf(nil, "# %s, made %s\n%s", key.ID(), time.Now().UTC().Format(time.DateOnly), key.Line())
}

func keyRotateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rotate FILE",
		Short: "Add a new master key to a key file, and keep the old ones",
		Long: "Add a new master key at the top of FILE. Then copy the file to all members. " +
			"Within seconds they wrap their data keys with the new key; no data is rewritten.\n\n" +
			"An old key opens the data until you delete its line. Backups keep needing the key that they were made with.",
		RunE: onePath("key rotate needs one argument, the key file", func(cmd *cobra.Command, path string) error {
			if crypt.IsPlugin(path) {
				return cmdline.BadArguments("the key of a KMS plugin is rotated in its KMS; members notice the new key within seconds")
			}
			key, err := rotateKeyFile(path)
			if err != nil {
				return err
			}
			result := output.Object{"id": key.ID(), "file": path}
			return output.Result(cmd, result,
				"Added the master key %s. Copy %s to every member and to your safe copy.\n"+
					"\"holdfast key status\" shows when the old keys are no longer needed.\n",
				key.ID(), shell.Quote(path))
		}),
	}
}

// rotateKeyFile puts a new master key before the content of the file at path.
func rotateKeyFile(path string) (crypt.FileKey, error) {
	key := crypt.NewMasterKey()
	return key, directory.UpdateFile(path, func(file string) ([]byte, error) {
		keys, err := crypt.ReadFile(file)
		switch {
		case err != nil:
			return nil, err
		case keys[0].ID().IsRecovery():
			return nil, fmt.Errorf("%s has a recovery key; to replace it, make another with \"holdfast key new --recovery\"", path)
		case len(keys) == crypt.MaxFileKeys:
			return nil, fmt.Errorf("%s has %d keys, which is the limit; move the oldest ones to a file of their own", path, len(keys))
		}
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		return append(keyEntry(key), charset.Decode(content)...), nil
	})
}

func (t *tool) keyRetireCommand() *cobra.Command {
	var flags crypt.Flags
	c := &cobra.Command{
		Use:   "retire <archive>/<timeline> --encryption-key=FILE",
		Short: "Take old master keys off a timeline of an archive that no cluster writes any more",
		Long: "Remove all master keys but those in --encryption-key from one timeline (folder) of an archive. No data is rewritten.\n\n" +
			"A cluster does that for the timeline that it writes. To other timelines it only adds its keys, because another cluster may still need theirs.",
		RunE: onePlace("key retire needs one argument, the folder of a timeline", func(cmd *cobra.Command, place string) error {
			// The members read every timeline, and stop archiving at a file that they cannot open.
			if err := fileowner.Check(place); err != nil {
				return err
			}
			ring, err := flags.Open()
			if err != nil {
				return err
			}
			defer ring.Close()
			timelines, err := t.listTimelines(cmd.Context(), place, connect.Keys{Ring: ring})
			switch {
			case err != nil:
				return err
			case len(timelines) == 0:
				return fmt.Errorf("there is no archive in %s", place)
			case timelines[0].Timeline.Folder != "":
				return cmdline.BadArguments("%s is a whole archive; name the folder of one timeline:%s", place, listFolders(place, timelines))
			case !timelines[0].Timeline.Encrypted():
				return fmt.Errorf("%s is not encrypted", place)
			case timelines[0].Alive(time.Now()):
				return fmt.Errorf("a cluster has written %s at %s, and may need its keys; if that cluster has stopped, try again in two minutes", place, timetext.Format(timelines[0].End))
			}
			if err := t.checkMembersKeys(cmd.Context(), place, connect.Keys{Ring: ring}); err != nil {
				return err
			}
			if _, err := timelines[0].Timeline.Rewrap(cmd.Context(), true); err != nil {
				return fmt.Errorf("%s: %w", place, err)
			}
			e, err := timelines[0].Timeline.Encryption(cmd.Context())
			if err == nil {
				result := output.Object{"timeline": place, "keys": e.Keys}
				err = output.Result(cmd, result,
					"Only these keys open %s now: %s.\n", place, strings.Join(e.Keys, ", "))
			}
			return err
		}),
	}
	flags.AddTo(c.Flags())
	flags.AddRecoveryTo(c.Flags())
	return c
}

// checkMembersKeys returns an error if keys cannot decrypt the most recently written folder of the archive
// that contains the folder place. The members write that one, so such keys are not theirs, and may be the
// very ones that are to be retired.
func (t *tool) checkMembersKeys(ctx context.Context, place string, keys connect.Keys) error {
	timelines, err := t.listTimelines(ctx, objstore.Parent(place), keys)
	if err != nil || len(timelines) == 0 {
		return err
	}
	if last := slices.MaxFunc(timelines, func(a, b archive.Summary) int { return a.End.Compare(b.End) }); last.Locked != nil {
		return fmt.Errorf("nothing was changed: give the keys that are to stay, which are those of the members. They must open the timeline that was written last, %s: %w", last.Timeline.Folder, last.Locked)
	}
	return nil
}
