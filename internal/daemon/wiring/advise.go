package wiring

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// withAdvice says whether an error of opening the log or the store means that files are lost. If the operating
// system has refused something, nothing is damaged, and the advice is to remove the cause.
func (m *Core) withAdvice(err error) error {
	isOneOf := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	switch {
	case isFullDisk(err): // see explainFullDisk
		return err
	case isOneOf(store.ErrNewer, wal.ErrNewerFormat):
		return fmt.Errorf("%w; nothing is damaged: start the member with the release that ran it last, or a later one", err)
	case isOneOf(syscall.EACCES, syscall.EPERM, syscall.EROFS):
		return fmt.Errorf("%w; nothing is lost, but the member's user must be able to write all its files", err)
	case isOneOf(syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM):
		return fmt.Errorf("%w; nothing is lost: raise that system limit, and start the member again", err)
	}
	_, logIsDamaged := errors.AsType[*wal.Corruption](err) // that error names the export itself
	_, storeIsDamaged := errors.AsType[*store.Corruption](err)
	if !logIsDamaged && !storeIsDamaged {
		err = fmt.Errorf(`%w; if only the log is lost, "holdfast snapshot export --without-log" saves the store`, err)
	}
	return asFilesLost(err)
}

// adviseOnDirectory is withAdvice for an error of package datadir.
func (m *Core) adviseOnDirectory(err error) error {
	lost := errors.Is(err, datadir.ErrUnpaired) && !errors.Is(err, datadir.ErrAmbiguous)
	if lost || errors.Is(err, datadir.ErrNoFormat) || errors.Is(err, datadir.ErrCorrupt) {
		return asFilesLost(err)
	}
	return err
}

// errFilesLost is the cause of an error after which the member's data cannot be used.
var errFilesLost = errors.New("files of the member are lost or damaged")

// asFilesLost returns err with the cause errFilesLost, and with its own text.
func asFilesLost(err error) error { return filesLostError{err} }

type filesLostError struct{ error }

func (e filesLostError) Unwrap() []error { return []error{e.error, errFilesLost} }
