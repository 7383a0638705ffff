package wal

import (
	"errors"
	"fmt"
)

// Errors for logs and entries that are refused. They are wrapped in a sentence for the operator.
var (
	// ErrNoLog means that the directory has no log.
	ErrNoLog = errors.New("there is no log")
	// ErrExists means that Create has found an existing log.
	ErrExists = errors.New("a log exists already")
	// ErrIdentity means that the log belongs to another cluster, member or incarnation than the store.
	ErrIdentity = errors.New("the log belongs to another data directory")
	// ErrNewerFormat means that a later version of Holdfast has written the log.
	ErrNewerFormat = errors.New("the log has a newer format")
	// ErrEncryption means that the log is encrypted and Options.Cipher is nil, or the reverse.
	ErrEncryption = errors.New("only one of the log and its data directory is encrypted")
	// ErrTooLarge means that an entry is larger than MaxEntryBytes. Nothing of its group was appended.
	ErrTooLarge = errors.New("the entry is too large for the log")
	// ErrClosed means that the log was closed.
	ErrClosed = errors.New("the log is closed")
)

// Corruption means that data on disk differs from what was written and synced. The log is never
// repaired silently, and the member must stop.
type Corruption struct {
	File   string // path of the damaged or missing file
	Offset int64  // offset of the damage in bytes
	Reason string // what was found there
}

func (c *Corruption) Error() string {
	return fmt.Sprintf("the log file %s is damaged at offset %d: %s. Nothing was changed. "+
		"If a file of the log was moved, put it back. "+
		"\"holdfast inspect wal\" shows what is left. "+
		"If the store has applied more than is left, \"holdfast snapshot export --without-log\" saves the store",
		c.File, c.Offset, c.Reason)
}
