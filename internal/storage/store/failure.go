package store

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// The errors of Open. Each is wrapped in a sentence that says what to do.
var (
	ErrAbsent     = errors.New("there is no store in this directory")
	ErrUnfinished = errors.New("the store was never finished: the power failed or the process ended while it was being created")
	ErrIdentity   = errors.New("the store belongs to another member, or to another data directory of this member")
	ErrNewer      = errors.New("the store was written by a newer version of Holdfast")
	ErrLocked     = errors.New("another process holds the store")
)

// Corruption means that bytes on disk differ from what was written. A member that finds one stops
// (I4 in ARCHITECTURE.md).
type Corruption struct {
	File   string // the damaged file; empty if unknown
	Offset int64  // offset of the damaged block in the file; -1 if unknown
	Err    error  // what is wrong
}

func (c *Corruption) Error() string {
	found, _, _ := strings.Cut(c.Err.Error(), "\n") // Pebble appends lines with its own details
	switch {
	case c.File == "":
		return fmt.Sprintf("the store is damaged: %s", found)
	case c.Offset < 0:
		return fmt.Sprintf("the store is damaged in file %s: %s", c.File, found)
	}
	return fmt.Sprintf("the store is damaged in file %s at offset %d: %s", c.File, c.Offset, found)
}

// Unwrap returns what was found.
func (c *Corruption) Unwrap() error { return c.Err }

// corrupted returns a Corruption without a file name.
func corrupted(format string, args ...any) error {
	return &Corruption{Offset: -1, Err: fmt.Errorf(format, args...)}
}

// Failure is the value of the panic when a read or a write of the store fails while an entry is
// applied. Apply cannot return an error, because a failing disk is not an answer to a command. The
// machine recovers the panic in one place, and the member stops.
type Failure struct{ Err error }

// Error returns the message of the error within.
func (f Failure) Error() string { return f.Err.Error() }

// Unwrap returns the error within.
func (f Failure) Unwrap() error { return f.Err }

// Must panics with a Failure that says what was being done, unless err is nil.
func Must(doing string, err error) {
	if err != nil {
		Fail(doing, err)
	}
}

// Fail panics with a Failure that says what was being done. It does not return.
func Fail(doing string, err error) { panic(Failure{WrapRead(doing, err)}) }

// Recovered turns a Failure, as returned by recover(), into its error. It returns nil for nil, and
// panics again with any other value.
func Recovered(r any) error {
	switch f := r.(type) {
	case nil:
		return nil
	case Failure:
		return f.Err
	}
	panic(r)
}

// Recover stores the error of a panic with a Failure in *err. Use: defer store.Recover(&err).
func Recover(err *error) {
	if e := Recovered(recover()); e != nil {
		*err = e
	}
}

// WrapRead adds a description of the operation to an error of Pebble, and turns corruption into a
// *Corruption. It returns nil for nil.
func WrapRead(doing string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", doing, asCorruption(err))
}

// asCorruption turns a corruption error of Pebble into a *Corruption, with file and offset if Pebble names them.
func asCorruption(err error) error {
	var c *Corruption
	if errors.As(err, &c) || !pebble.IsCorruptionError(err) {
		return err
	}
	c = &Corruption{Offset: -1, Err: err}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		c.File = info.Path
	}
	c.Offset = blockOffset(err)
	return c
}
