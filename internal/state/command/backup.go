package command

// BackupMark records that a backup is being taken. The member that takes the backup chooses a new
// ID for each. A store that knows the ID has applied everything that the backup contains.
type BackupMark struct{ ID uint64 }

// AppendBackupMark appends m: id 1.
func AppendBackupMark(dst []byte, m *BackupMark) []byte { return appendNumber(dst, 1, int64(m.ID)) }

// DecodeBackupMark reads what AppendBackupMark writes.
// known is false if b holds a field or value that this build does not know.
func DecodeBackupMark(b []byte) (m BackupMark, known bool, err error) {
	var d decoder
	for d.next(&b) {
		if d.expect(1<<3 | wireVarint) {
			m.ID = d.number
		}
	}
	return decoded(&d, m)
}
