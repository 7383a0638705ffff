package archiver

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/cluster/node/nodetest"
	"holdfast/internal/config"
	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/restore"
	"holdfast/internal/storage/store"
)

// A restore writes the local records of the golden file, and the first leader after it reads its parent timeline from them.
func TestRestoredRecordsGolden(t *testing.T) {
	golden, err := os.ReadFile("testdata/restored-records.txt")
	check(t, err)
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		<-seats[0].Ready()
		f := begin(t, seats[0], vfs.NewMem())
		for i := range 11 {
			f.put(fmt.Sprint("k", i), 0)
		}
		plan := f.archived()
		f.stop()

		members, err := config.ParseMembers("one=http://127.0.0.1:2380")
		check(t, err)
		fs := vfs.NewMem()
		made, err := restore.Archive(t.Context(), restore.Options{DataDir: "d", Name: "one", Members: members, FS: fs}, plan, nil)
		check(t, err)
		db, err := store.Open(fs, "d/store-1", made.Identity, store.Options{})
		check(t, err)
		defer db.Close(false)
		const folder = "00000000000000ab" // stands for the random one
		written := ""
		for _, key := range [][]byte{archive.RestoredKey, archive.RestoredRevisionKey} {
			value, _, err := store.Get(db, key, "read a record")
			check(t, err)
			written += fmt.Sprintf("%q %q\n", key, strings.Replace(string(value), plan.Timeline.Folder, folder, 1))
		}
		if written != string(golden) {
			t.Errorf("the restore has written\n%s", written)
		}

		for line := range strings.Lines(string(golden)) {
			var key, value string
			_, err := fmt.Sscanf(line, "%q %q", &key, &value)
			check(t, err)
			check(t, seats[0].Store.Set([]byte(key), []byte(value), pebble.NoSync))
		}
		f.archiver.Location = "elsewhere" // as in a new cluster, no timeline is saved for it
		if parent, revision, err := f.archiver.parentTimeline(&timelineMatch{}); parent != folder || revision != 12 || err != nil {
			t.Errorf("the parent is %q at revision %d: %v", parent, revision, err)
		}
	})
}

// Both versions of the record of the last timeline keep their bytes. Each golden file has the key, followed by the value.
func TestTimelineRecordGolden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, seats := nodetest.StartCluster(t, 1, defaultTicks)
		<-seats[0].Ready()
		f := begin(t, seats[0], vfs.NewMem())
		f.stop()
		f.archiver.Location = "/mnt/archive"
		const folder = "00000000000000ab"
		for _, version := range []byte{plainRecord, encryptedRecord} {
			golden, err := os.ReadFile(fmt.Sprintf("testdata/local-archive-%d.bin", version))
			check(t, err)
			check(t, f.archiver.saveFolder(folder, version))
			if value, _, err := f.archiver.readLocal(recordKey); string(recordKey)+string(value) != string(golden) {
				t.Errorf("version %d is written as %q, %v", version, value, err)
			}
			if got, err := f.archiver.savedFolder(); got != folder {
				t.Errorf("version %d reads as %q, %v", version, got, err)
			}
		}
	})
}
