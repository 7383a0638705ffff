package machine

import (
	"errors"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// BackupMark identifies a backup of this cluster's state. If the store knows the mark of a backup,
// that backup holds an earlier state of this same store, so the next backup may hold only the
// changes since then. A restored store knows no marks.
type BackupMark struct {
	ID       uint64
	Revision ident.Revision // of the store at the mark; the backup itself may be of a later one
}

// The marks are stored in one record, oldest first. Numbers are big endian:
//
//	m "backups" 00  ->  version (1 byte: 1) | for each: id (8) | revision (8) | crc32c (4)
const (
	backupsVersion = 1
	backupLen      = 2 * 8
	// MaxBackups is how many marks are kept. A backup leaves two, so it is enough for one every hour for three weeks.
	MaxBackups = 1024
)

var backupsKey = store.AppendKey(nil, store.FamilyMeta, "backups")

// ErrBackups means that the record of the backup marks is damaged, or of a version that this program does not know.
var ErrBackups = errors.New("the record of the backups cannot be read")

func encodeBackups(marks []BackupMark) []byte {
	b := append(make([]byte, 0, 1+len(marks)*backupLen+4), backupsVersion)
	for _, m := range marks {
		b = codec.AppendUint64s(b, m.ID, uint64(m.Revision))
	}
	return codec.Seal(b)
}

func decodeBackups(b []byte) (marks []BackupMark, err error) {
	r := codec.Open(b, backupsVersion)
	for r.Left() >= backupLen {
		marks = append(marks, BackupMark{r.Uint64(), ident.Revision(r.Uint64())})
	}
	if !r.Done() {
		return nil, fmt.Errorf("%w: it has %d bytes", ErrBackups, len(b))
	}
	return marks, nil
}

// ReadBackups reads the marks from a view of a store, oldest first. The errors are ErrBackups and
// failures of the store.
func ReadBackups(r store.Reader) ([]BackupMark, error) {
	value, found, err := store.Get(r, backupsKey, "read the record of the backups")
	if !found {
		return nil, err
	}
	return decodeBackups(value)
}

// markBackup stores the id of a backup with the current revision, so that the next backup may hold only the changes
// since. Only the last MaxBackups marks are kept; a client that continues from an older one gets a full backup.
func (p *Pending) markBackup(mark command.BackupMark) error {
	marks := p.machine.backups
	if p.backups != nil {
		marks = *p.backups
	}
	marks = append(marks[max(0, len(marks)+1-MaxBackups):len(marks):len(marks)], BackupMark{mark.ID, p.writer.Revision()})
	p.machine.batch.Set(backupsKey, encodeBackups(marks))
	p.digest.numbers('B', mark.ID)
	p.backups = &marks
	return nil
}

// forgetBackups deletes all marks.
func (p *Pending) forgetBackups() {
	p.machine.batch.Delete(backupsKey)
	p.digest.numbers('b')
	p.backups = new([]BackupMark)
}

// setBackups stores the marks in the machine. It also tells mvcc which history the next backups
// need, so that compaction keeps it.
func (m *Machine) setBackups(marks []BackupMark) {
	m.backups = marks
	revisions := make([]ident.Revision, len(marks))
	for i, mark := range marks {
		revisions[i] = mark.Revision
	}
	m.kv.Retain(mvcc.ForBackups, revisions...)
}
