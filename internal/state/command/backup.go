package command

// BackupMark records that a backup is being taken. The member that takes the backup chooses a new
// ID for each. A store that knows the ID has applied everything that the backup contains.
type BackupMark struct{ ID uint64 }

func (m *BackupMark) fields(c *coder) { number(c, 1, &m.ID) }

// AppendBackupMark appends the fields of m.
func AppendBackupMark(dst []byte, m *BackupMark) []byte { return encode(dst, m.fields) }

// DecodeBackupMark reads what AppendBackupMark writes.
func DecodeBackupMark(b []byte) (_ BackupMark, known bool, err error) {
	return decode(b, (*BackupMark).fields)
}
