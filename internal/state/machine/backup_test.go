package machine

import (
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// The format of the backup marks must not change, and the decoder notices every changed bit.
func TestBackupsGolden(t *testing.T) {
	marks := []BackupMark{{0x8e9e05c52164694d, 7}, {1, 1 << 40}}
	got := hex.EncodeToString(backupsKey) + " " + hex.EncodeToString(encodeBackups(marks))
	path := filepath.Join("testdata", "backups-v1.hex")
	if *rewrite {
		if err := os.WriteFile(path, []byte(got+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil || strings.TrimSpace(string(want)) != got {
		t.Errorf("the record is written as %s, %v", got, err)
	}
	b := encodeBackups(marks)
	if read, err := decodeBackups(b); err != nil || !slices.Equal(read, marks) {
		t.Errorf("it is read as %+v, %v", read, err)
	}
	for i := range b {
		b[i] ^= 1
		if _, err := decodeBackups(b); !errors.Is(err, ErrBackups) {
			t.Errorf("with byte %d changed: %v", i, err)
		}
		b[i] ^= 1
	}
	if _, err := decodeBackups(b[:3]); !errors.Is(err, ErrBackups) {
		t.Errorf("cut off: %v", err)
	}
}

// The marks are stored in the order in which they were applied, and survive a restart. The oldest
// is dropped when there are more than MaxBackups.
func TestBackupMarks(t *testing.T) {
	r := createHarness(t, vfs.NewMem(), mvcc.Options{}, Options{})
	defer func() { r.close(false) }()
	r.do(put("a", "1"))
	var entry []any
	for id := range uint64(MaxBackups + 3) {
		entry = append(entry, &command.BackupMark{ID: id + 1})
	}
	digest := r.State().Digest
	r.apply(r.pack(entry[:5]...))
	r.apply(r.pack(append(entry[5:], put("a", "2"), &command.BackupMark{ID: 5000})...))
	marks, err := ReadBackups(r.db)
	if err != nil || len(marks) != MaxBackups || marks[0] != (BackupMark{5, 2}) || marks[MaxBackups-1] != (BackupMark{5000, 3}) {
		t.Errorf("there are %d marks from %v to %v, %v", len(marks), marks[0], marks[len(marks)-1], err)
	}
	if !slices.Equal(marks, r.backups) || r.State().Digest == digest {
		t.Errorf("the machine knows %d marks, the digest is %x", len(r.backups), r.State().Digest)
	}
}
