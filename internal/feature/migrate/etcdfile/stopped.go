package etcdfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/abandon"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/namedfs"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// Stopped describes the member whose state ExportStopped has written.
type Stopped struct {
	Revision  ident.Revision
	Keys      int64
	Last      ident.Position // of its log
	Members   int            // of its cluster
	Following *machine.Following
}

// ExportStopped writes the state of a stopped member of Holdfast as a snapshot at path. It does not change the member's
// directory. Only the log is synced, so a copy of the store first gets the rest of the log. That includes entries that
// the member does not know as committed, because clients may have been told of their success.
// withoutLog writes only what the store has, for a member whose log is lost.
func ExportStopped(ctx context.Context, d *datadir.Dir, path string, withoutLog bool) (Stopped, error) {
	if mark, quarantined, err := d.Quarantine(); err != nil {
		return Stopped{}, err
	} else if mark.AwaitsSnapshot() {
		return Stopped{}, errors.New("this member has no keys, because " + mark.Cause + ": use another member")
	} else if quarantined {
		return Stopped{}, errors.New("the store of this member is in quarantine, because it is damaged or differs from those of the others: use another member")
	}
	scratch, err := os.MkdirTemp(filepath.Dir(path), filepath.Base(path)+".*.part")
	if err != nil {
		return Stopped{}, err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	// Abandoned work has only copies in scratch, which nothing uses again.
	var s Stopped
	var exportErr error
	failure, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	if !abandon.Run(failure, 0, func() { exportErr = s.export(ctx, d, scratch, withoutLog, fail) }, nil) {
		return Stopped{}, context.Cause(failure)
	}
	if exportErr != nil {
		return Stopped{}, exportErr
	}
	if err := os.Rename(filepath.Join(scratch, "snapshot"), path); err != nil {
		return Stopped{}, err
	}
	return s, directory.SyncDir(vfs.Default, filepath.Dir(path))
}

// export copies the member's store and log into scratch, applies the rest of the log to the copy, and writes the result to the
// file "snapshot" there. It fills in s. fail is called if the store's disk fails, after which export may never return.
func (s *Stopped) export(ctx context.Context, d *datadir.Dir, scratch string, withoutLog bool, fail func(error)) (err error) {
	storeDir := filepath.Join(scratch, "store")
	if err := os.CopyFS(storeDir, os.DirFS(d.StoreDir())); err != nil {
		return fmt.Errorf("copy the store: %w", err)
	}
	fs := d.Encrypting(namedfs.New(vfs.Default))
	db, err := store.Open(fs, storeDir, d.Identity(), store.Options{OnFailure: fail})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close(false)) }()
	kv, err := mvcc.Open(db, mvcc.Options{})
	if err != nil {
		return err
	}
	m, err := machine.Open(db, kv, machine.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	if s.Members = len(m.Members()); s.Members == 0 {
		return errors.New("this member has not received the data of its cluster yet: use another member")
	}
	if !withoutLog {
		err := applyRest(ctx, m, d, filepath.Join(scratch, "log"))
		if damage, ok := errors.AsType[*wal.Corruption](err); ok {
			// The operator needs the name of the original file, not that of the copy.
			damage.File = filepath.Join(d.LogDir(), filepath.Base(damage.File))
			return damage
		}
		if errors.Is(err, wal.ErrNoLog) {
			err = fmt.Errorf("%w in %s", wal.ErrNoLog, d.LogDir())
		}
		if err != nil {
			return fmt.Errorf("%w; if the log is lost, --without-log exports what the store has", err)
		}
	}
	s.Revision, s.Keys, s.Last, s.Following = m.State().Revision, m.State().LiveKeys, m.Applied(), m.Following()
	view, err := kv.View()
	if err != nil {
		return err
	}
	snapshot, err := Export(ctx, ExportConfig{View: view, Dir: filepath.Join(scratch, "export")})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	file, err := os.OpenFile(filepath.Join(scratch, "snapshot"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, snapshot)
	return errors.Join(err, file.Sync(), file.Close())
}

// applyRest copies the log to logDir, and applies the entries that the machine lacks. Changes of members count as
// empty entries, because a snapshot has no members.
func applyRest(ctx context.Context, m *machine.Machine, d *datadir.Dir, logDir string) (err error) {
	adopted, err := m.DB().Adopted()
	if err := errors.Join(err, os.CopyFS(logDir, os.DirFS(d.LogDir()))); err != nil {
		return fmt.Errorf("copy the log: %w", err)
	}
	witness := wal.Witness{Applied: m.Applied(), Adopted: adopted}
	log, err := wal.Open(namedfs.New(vfs.Default), logDir, d.Identity(), witness, wal.Options{Cipher: d.LogCipher()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	for m.Applied().Index < log.LastIndex() && ctx.Err() == nil {
		entries, err := log.Entries(m.Applied().Index+1, log.LastIndex()+1, batchBytes)
		if err != nil {
			return err
		}
		p := m.Begin(machine.Local{Member: d.Identity().Member})
		for _, e := range entries {
			entry := machine.Entry{Position: ident.Position{Index: ident.Index(e.GetIndex()), Term: ident.Term(e.GetTerm())}}
			if e.GetType() == raftpb.EntryNormal {
				entry.Data = e.GetData()
			}
			if err := p.Apply(entry); err != nil {
				return err
			}
		}
		if err := p.Commit(); err != nil {
			return err
		}
	}
	return ctx.Err()
}
