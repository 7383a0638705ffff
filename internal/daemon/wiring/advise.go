package wiring

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// withAdvice adds to an error of opening the log or the store what an operator can do. If the operating system has
// refused something, nothing is damaged, and the advice is to remove the cause.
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
	return m.withRemedies(err)
}

// adviseOnDirectory adds the remedies to an error of package datadir, if it says that files are lost or damaged.
func (m *Core) adviseOnDirectory(err error) error {
	lost := errors.Is(err, datadir.ErrUnpaired) && !errors.Is(err, datadir.ErrAmbiguous)
	if lost || errors.Is(err, datadir.ErrNoFormat) || errors.Is(err, datadir.ErrCorrupt) {
		return m.withRemedies(err)
	}
	return err
}

// withRemedies adds the ways out for a member that has lost its data. Only its settings tell of its cluster, and
// --initial-cluster may be long outdated.
func (m *Core) withRemedies(err error) error {
	shape := remedy.Shape{PeerList: remedy.Known(m.config.ListsPeers())}
	if len(m.config.Peers) == 1 {
		shape.Alone = remedy.Yes
	}
	advice := "."
	if strings.HasSuffix(err.Error(), ".") {
		advice = ""
	}
	if shape.Alone != remedy.Yes {
		advice += " " + remedy.AskOthers
	}
	for _, r := range []*remedy.Remedy{remedy.Rejoin, remedy.Replace, remedy.Restore} {
		if text := r.Text(shape, "{member}", "MEMBER"); text != "" {
			advice += " " + text
		}
	}
	return fmt.Errorf("%w%s", err, advice)
}
