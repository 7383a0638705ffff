// Package restore creates the data directory of a member of a new cluster from saved data: a
// snapshot in etcd's format, the data directory of a stopped etcd, backups, or an archive.
//
// Invariants:
//
//	O1  For the next start, the directory is either complete or does not exist (package datadir,
//	    D1 and D2).
//	O2  Members that are created from the same file, with the same token and list of members,
//	    begin with the same store.
//	    Members that are restored to different states of an archive or of backups get different cluster
//	    ids, and the same member ids.
//	O3  The source is never changed.
//
// Use: call Run, Backup or Archive, and then start the member with the same name and list of members.
package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/config"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// Options are the source and the properties of the new member.
type Options struct {
	From    string // a snapshot file, an etcd data directory, or a directory of backups
	DataDir string // of the new member; must be empty or not exist
	// Name is the name of the new member, which is one of Members. Token and Members determine the
	// identity of the new cluster.
	Name    string
	Token   string
	Members []config.InitialMember

	etcdfile.ImportOptions
	// SkipChecksum accepts a file without a checksum at its end, such as a copy of etcd's backend.
	SkipChecksum bool
	// LogDir is the value of --wal-dir of the stopped etcd. Empty means the default.
	LogDir string
	// Nested and WALDir are the datadir.Options of the new member.
	Nested bool
	WALDir string
	// DirKeys say whether the new directory is encrypted.
	DirKeys datadir.KeyOptions
	// ScratchDir is where a compressed snapshot is unpacked if the new directory is encrypted.
	ScratchDir string
	// Finish, if not nil, adds to a store that is filled otherwise.
	Finish func(db *store.DB) error
	// Line is the folder of the archive's line, if From is that folder itself.
	Timeline string

	FS vfs.FS // file system of DataDir and of backups; nil means the disk

	state string // identifies what is restored; empty for etcd's data

	// newest lets the cluster begin with the newest machine version, because etcd's files have none.
	// A backup or an archive keeps its version.
	newest bool

	mustBeAlone bool // refuses an etcd member whose cluster has other members
}

// Result describes the created member.
type Result struct {
	etcdfile.Summary
	Identity ident.Identity
	Replayed int      // commands from etcd's log that its backend did not contain
	Dropped  int      // entries at the end of etcd's log that may or may not be committed
	HasPeers bool     // the source is the data directory of an etcd member whose cluster has others
	V2Keys   []string // that etcd has and the member has not
	Orphans  []Orphan

	failed  chan error // the first failure of the store
	storeFS vfs.FS     // for the files of the store
}

// Orphan is a lease that was restored with OrphanTTL, because its own TTL is unknown.
type Orphan struct {
	ID  ident.LeaseID
	Key string // the first of its keys
}

// Reasons to refuse a data directory.
var (
	// ErrNotEmpty: it already contains a member.
	ErrNotEmpty = errors.New("the data directory holds a member already: name another, or move it away")
	// ErrForeign: it contains other files.
	ErrForeign = errors.New("the data directory must be empty or not exist")
)

// Run creates a data directory from a snapshot or from etcd's data directory.
func Run(ctx context.Context, o Options) (_ Result, err error) {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	backend, isDir := etcdfile.Backend(o.From)
	path := o.From
	if isDir {
		path = backend
	} else if err := rejectDirectory(path); err != nil {
		return Result{}, err
	} else if o.LogDir != "" {
		return Result{}, fmt.Errorf("%s is a snapshot, which needs no log: leave --wal-dir out", path)
	}
	f, err := etcdfile.Open(path, etcdfile.OpenOptions{SkipChecksum: o.SkipChecksum || isDir, Scratch: o.scratchDir(), OnlyScratch: o.DirKeys.Encrypts()})
	if err != nil {
		return Result{}, err
	}
	begun := false
	o.newest = true
	r, err := run(o, func(r *Result, id ident.Identity, made []member.Member, storeDir string) (ident.Position, error) {
		begun = true
		at, err := r.importEtcd(ctx, o, f, isDir, id, made, storeDir)
		return at, errors.Join(err, f.Close())
	})
	if !begun {
		err = errors.Join(err, f.Close())
	}
	return r, err
}

// scratchDir returns the directory for a decompressed snapshot: the new data directory if it exists and is empty,
// otherwise its nearest existing parent. That disk needs space for the data in any case. But the disk of an encrypted
// directory must not get plain data.
func (o *Options) scratchDir() string {
	if o.DirKeys.Encrypts() {
		return o.ScratchDir
	}
	if o.FS != vfs.Default {
		return ""
	}
	dir := filepath.Clean(o.DataDir)
	for {
		entries, err := os.ReadDir(dir)
		if err == nil && (dir != filepath.Clean(o.DataDir) || len(entries) == 0) {
			return dir
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return ""
		}
		dir = parent
	}
}

// run creates the data directory, with a store that fill creates. After a failure, the storage engine blocks its
// writers for ever. Therefore fill runs in a goroutine, which is then abandoned with its resources.
func run(o Options, fill func(r *Result, id ident.Identity, members []member.Member, storeDir string) (at ident.Position, err error)) (Result, error) {
	r := Result{failed: make(chan error, 1)}
	err := r.createDataDir(o, func(id ident.Identity, made []member.Member, storeDir string) (ident.Position, error) {
		return r.runUntilStoreFails(func(r *Result) (ident.Position, error) { return fill(r, id, made, storeDir) })
	})
	return r, err
}

// runUntilStoreFails runs fill on a copy of r. It returns early if the store fails, because fill then blocks for ever.
func (r *Result) runUntilStoreFails(fill func(r *Result) (ident.Position, error)) (ident.Position, error) {
	type filled struct {
		r   Result
		at  ident.Position
		err error
	}
	done := make(chan filled, 1)
	go func(r Result) {
		at, err := fill(&r)
		done <- filled{r, at, err}
	}(*r)
	select {
	case f := <-done:
		*r = f.r
		return f.at, f.err
	case err := <-r.failed:
		return ident.Position{}, err
	}
}

// Fill makes the store of a member of a new cluster from a snapshot, o.From, in the directory storeDir. It returns the position at
// which the log begins. Of the other options only Finish, FS and the ImportOptions count.
func Fill(ctx context.Context, o Options, id ident.Identity, members []member.Member, storeDir string) (Result, ident.Position, error) {
	f, err := etcdfile.Open(o.From, etcdfile.OpenOptions{})
	if err != nil {
		return Result{}, ident.Position{}, err
	}
	r := Result{failed: make(chan error, 1), Identity: id, storeFS: o.FS}
	at, err := r.runUntilStoreFails(func(r *Result) (ident.Position, error) {
		at, err := r.importEtcd(ctx, o, f, false, id, members, storeDir)
		return at, errors.Join(err, f.Close())
	})
	return r, at, err
}

// openStore opens the new store so that its failure ends runUntilStoreFails.
func (r *Result) openStore(dir string, id ident.Identity) (*store.DB, error) {
	return store.Open(r.storeFS, dir, id, store.Options{OnFailure: func(err error) { r.failed <- err }}) // OnFailure is called once
}

// rejectDirectory returns an error that says what a directory is if it is not etcd's.
func rejectDirectory(path string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil // a file, or missing; opening it reports that
	}
	for _, e := range entries {
		switch {
		case e.Name() == "FORMAT":
			return fmt.Errorf("%s is already a Holdfast data directory: start a member with it, or save a backup or a snapshot of the running one", path)
		case strings.Contains(e.Name(), ".backup"): // includes compressed backups
			return fmt.Errorf("%s holds backups: \"holdfast restore\" reads them", path)
		}
	}
	return fmt.Errorf("%s is a directory, but not an etcd data directory: it has no file member/snap/db", path)
}

// createDataDir derives the ids of cluster and member, checks that the data directory is empty, and initializes it with
// the store that fill creates and a log that begins where fill says.
func (r *Result) createDataDir(o Options, fill func(id ident.Identity, members []member.Member, storeDir string) (at ident.Position, err error)) (err error) {
	members := make([]member.Member, 0, len(o.Members))
	for _, m := range o.Members {
		members = append(members, member.Member{PeerURLs: urlStrings(m.PeerURLs)})
	}
	cluster, made, err := member.Genesis(o.Token, members)
	if err != nil {
		return err
	}
	if o.state != "" { // members that are restored to different states must not form one cluster
		sum := sha256.Sum256(fmt.Append(nil, cluster, " ", o.state, " ", o.BumpRevision, o.MarkCompacted))
		cluster = ident.ClusterID(max(1, binary.BigEndian.Uint64(sum[:])))
	}
	id := ident.Identity{Cluster: cluster, Incarnation: newIncarnation()}
	for _, m := range o.Members {
		if m.Name != o.Name {
			continue
		}
		for _, peer := range made {
			if slices.Equal(peer.PeerURLs, urlStrings(m.PeerURLs)) {
				id.Member = peer.ID
			}
		}
	}
	if id.Member == 0 {
		return fmt.Errorf("--name is %q, but --initial-cluster has no member of that name", o.Name)
	}

	modes := datadir.Modes{}
	if o.FS == vfs.Default {
		modes = datadir.OSModes()
	}
	dir, err := datadir.Open(o.FS, o.DataDir, datadir.Options{Modes: modes, Restoring: true, Nested: o.Nested, WALDir: o.WALDir, Keys: o.DirKeys})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if !dir.Fresh() {
		return fmt.Errorf("%s: %w", o.DataDir, ErrNotEmpty)
	}
	if foreign := dir.Foreign(); len(foreign) > 0 {
		return fmt.Errorf("%s holds %s: %w", o.DataDir, foreign[0], ErrForeign)
	}
	if dir.Nested() { // Foreign has only looked into the folder member; fixtures has generated certificates
		names, err := o.FS.List(o.DataDir)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !slices.Contains([]string{"member", "LOCK", "fixtures", "lost+found"}, name) {
				return fmt.Errorf("%s holds %s: %w", o.DataDir, name, ErrForeign)
			}
		}
	}
	r.Identity, r.storeFS = id, dir.Encrypting(o.FS)
	err = dir.Init(id, o.Name, func(logDir, storeDir string) error {
		at, err := fill(id, made, storeDir)
		if err == nil && o.newest {
			err = dir.SetNewCluster(machine.Latest())
		}
		if err != nil {
			return err
		}
		return wal.Create(o.FS, logDir, id, at, wal.Options{Cipher: dir.LogCipher()})
	})
	if err != nil {
		return fmt.Errorf("make a member of %s: %w", o.From, err)
	}
	return nil
}

// importEtcd creates the store from etcd's data, and returns the position at which the log begins.
func (r *Result) importEtcd(ctx context.Context, o Options, f *etcdfile.File, isDir bool, id ident.Identity, members []member.Member, storeDir string) (at ident.Position, err error) {
	err = store.Create(r.storeFS, storeDir, id, func(set func(key, value []byte)) error {
		machine.Genesis(set, members)
		return nil
	})
	if err != nil {
		return at, err
	}
	db, err := r.openStore(storeDir, id)
	if err != nil {
		return at, err
	}
	defer func() { err = errors.Join(err, db.Close(err == nil)) }()
	options := o.ImportOptions
	var log etcdfile.Log
	if isDir {
		// The revision is raised after the log was replayed.
		options.BumpRevision, options.MarkCompacted = 0, false
	}
	if r.Summary, err = f.Import(ctx, db, options); err != nil {
		return at, err
	}
	if isDir {
		if log, err = etcdfile.ReadLog(cmp.Or(o.LogDir, etcdfile.LogDir(o.From)), etcdfile.SnapDir(o.From), r.Summary); err != nil {
			return at, err
		}
		if o.mustBeAlone && !log.Alone {
			return at, ErrNotAlone
		}
		r.Dropped, r.HasPeers, r.V2Keys = log.Uncommitted, !log.Alone, log.V2Keys
		if err := r.replay(db, id, log.Commands); err != nil {
			return at, err
		}
		if err := r.bumpRevision(db, o.ImportOptions); err != nil {
			return at, err
		}
	}
	if o.Finish != nil {
		if err := o.Finish(db); err != nil {
			return at, err
		}
	}
	applied, err := db.Applied()
	if err != nil {
		return at, err
	}
	return applied.Position, db.Flush()
}

// replay executes the commands that etcd's backend does not contain. It skips those that etcd has refused.
func (r *Result) replay(db *store.DB, id ident.Identity, commands []command.Command) error {
	if len(commands) == 0 {
		return nil
	}
	kv, err := mvcc.Open(db, mvcc.Options{})
	if err != nil {
		return err
	}
	m, err := machine.Open(db, kv, machine.Options{})
	if err != nil {
		return err
	}
	for i, c := range commands {
		if !allowed(m.Auth().Current(), &c, func(id ident.LeaseID, yield func([]byte) bool) { _ = m.Leases().Keys(id, yield) }) {
			continue
		}
		r.Replayed++
		at := m.Applied()
		p := m.Begin(machine.Local{Member: id.Member})
		entry := command.AppendEntry(nil, &command.Entry{Commands: []command.Command{c}})
		if err := p.Apply(machine.Entry{Position: ident.Position{Index: at.Index + 1, Term: at.Term}, Data: entry}); err != nil {
			return fmt.Errorf("replay command %d of etcd's log: %w", i+1, err)
		}
		if err := p.Commit(); err != nil {
			return fmt.Errorf("replay command %d of etcd's log: %w", i+1, err)
		}
	}
	state := m.State()
	r.Revision, r.Compacted, r.Keys = state.Revision, state.Compacted, state.LiveKeys
	r.Leases, r.Users, r.Roles = m.Leases().Len(), len(m.Auth().Current().Users()), len(m.Auth().Current().Roles())
	return m.Close()
}

// allowed reports whether etcd has permitted a command when it applied it. It also stamps the
// command with the current auth revision, so that the machine checks only the keys of leases.
func allowed(users *auth.Snapshot, c *command.Command, attached auth.AttachedKeys) bool {
	if c.AuthRevision == command.ByMember {
		return true
	}
	who := auth.Identity{Name: c.User, Revision: c.AuthRevision}
	var request any
	switch c.Kind {
	case command.KindPut:
		r, _, _ := command.DecodePut(c.Payload) // the machine refuses a payload that cannot be decoded
		request = &r
	case command.KindDelete:
		r, _, _ := command.DecodeDeleteRange(c.Payload)
		request = &r
	case command.KindTxn:
		r, _, _ := command.DecodeTxn(c.Payload)
		request = &r
	case command.KindLeaseRevoke:
		// etcd checks each key of the lease. With an old token, only root may write keys.
		r, _, _ := command.DecodeLeaseRevoke(c.Payload)
		attached(r.ID, func([]byte) bool {
			if !users.IsRoot(c.User) {
				request = &r
			}
			return false
		})
	case command.KindAuth:
		// etcd checks whether the caller has the root role at this entry, whatever the revision of the token.
		if who.Revision > 0 {
			who.Revision = users.Revision()
		}
		request = &command.AuthChange{}
	}
	c.AuthRevision = users.Stamp()
	return request == nil || users.Allow(who, request, nil) == nil
}

// bumpRevision raises the revision of a store according to the options.
func (r *Result) bumpRevision(db *store.DB, o etcdfile.ImportOptions) error {
	if o.BumpRevision == 0 && !o.MarkCompacted {
		return nil
	}
	applied, err := db.Applied()
	if err != nil {
		return err
	}
	if err := o.CheckBump(applied.Revision); err != nil {
		return err
	}
	applied.Revision += ident.Revision(o.BumpRevision)
	if o.MarkCompacted {
		applied.Compacted = applied.Revision
	}
	r.Revision, r.Compacted = applied.Revision, applied.Compacted
	if err := db.Set(store.AppliedKey(), store.EncodeApplied(applied), pebble.NoSync); err != nil {
		return store.WrapRead("raise the revision", err)
	}
	return nil
}

// newIncarnation returns a random number that distinguishes data directories. It is not a secret.
func newIncarnation() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // Read never fails, according to its documentation
	return max(1, binary.LittleEndian.Uint64(b[:]))
}

func urlStrings(urls []url.URL) []string {
	out := make([]string, len(urls))
	for i, u := range urls {
		out[i] = u.String()
	}
	return out
}
