package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/config"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// TableBytes returns the size of a table in a new store in dir, which must exist. It is that of the largest tables
// that a member writes on that disk. A merge rewrites whole tables, so a larger one would take the disk's reserve.
func TableBytes(fs vfs.FS, dir string) uint64 {
	usage, _ := directory.Usage(fs, dir) // an unknown size counts as a large disk
	return config.DiskReserve(usage.TotalBytes) / 4
}

// incoming is the directory for the tables until they are moved into the store.
const incoming = "incoming"

// Errors of a Builder, in addition to those for a chunk.
var (
	// ErrNoRoom means that the disk has not enough space for the snapshot.
	ErrNoRoom = errors.New("there is no room on the disk for the snapshot")
	// ErrWrongSnapshot means that the chunks belong to another snapshot than the announced one.
	ErrWrongSnapshot = errors.New("this is not the snapshot that was announced")
)

// Expected is what the receiver knows about a snapshot before its first chunk.
type Expected struct {
	ID       uint64
	Cluster  ident.ClusterID
	Position ident.Position
}

// BuilderOptions are the settings of a Builder.
type BuilderOptions struct {
	// Reserve is the disk space in bytes that must stay free. It is checked with the size of the snapshot before
	// anything is written. If the file system does not report its free space, there is no check.
	Reserve uint64
	// TryAnySize leaves that first check out, because the size in the header ignores compression and includes garbage.
	// The transfer still ends if it leaves less than half of Reserve.
	TryAnySize bool
	// CheckVersion, if not nil, may refuse the snapshot's machine version before anything is written.
	CheckVersion func(version uint32) error
	// TableBytes is the size at which a table is finished; 0 fits it to the disk.
	TableBytes uint64
	// Partial is the data of earlier transfers in the directory; nil if the directory is new.
	Partial *Partial
	// Rewrite, if not nil, gets each record, and passes what the store should have of it to add.
	Rewrite func(key, value []byte, add func(key, value []byte) error) error
}

// Builder creates a store from the chunks of a snapshot. It checks every chunk (Z4) and writes the records into sorted
// tables, which are a store only after Finish (Z5).
type Builder struct {
	fs      vfs.FS
	dir     string
	id      ident.Identity
	want    Expected
	options BuilderOptions

	reader Reader
	failed error
	last   []byte // key of the last record
	round  uint64 // number of this transfer into the directory
	table  *store.TableWriter
	tables []string
	closed uint64 // bytes of the finished tables

	unchecked int // bytes that were written since the disk space was checked
}

// NewBuilder returns a Builder for a store in dir with the identity id. The directory must contain
// only what o.Partial has found.
func NewBuilder(fs vfs.FS, dir string, id ident.Identity, want Expected, o BuilderOptions) *Builder {
	b := &Builder{fs: fs, dir: dir, id: id, want: want, options: o, round: 1}
	if o.Partial != nil {
		b.round, b.reader.known = o.Partial.round, o.Partial.payload
	}
	return b
}

// Next returns the number of the next chunk for Write.
func (b *Builder) Next() uint64 { return b.reader.Next() }

// Header returns the header of the snapshot. It is valid after the first chunk.
func (b *Builder) Header() Header { return b.reader.Header() }

// Bytes returns the total size of the keys and values received so far.
func (b *Builder) Bytes() uint64 { return b.reader.totals.bytes }

// DiskBytes returns about how much disk space the unfinished store takes, with what earlier transfers have left.
func (b *Builder) DiskBytes() uint64 {
	bytes := b.closed
	if b.table != nil {
		bytes += b.table.Size()
	}
	if b.options.Partial != nil {
		bytes += b.options.Partial.Bytes()
	}
	return bytes
}

// Write adds the next chunk. After an error, the Builder cannot be used any more.
func (b *Builder) Write(number uint64, chunk []byte) error {
	if b.failed == nil {
		b.failed = b.write(number, chunk)
		if errors.Is(b.failed, syscall.ENOSPC) || errors.Is(b.failed, syscall.EDQUOT) {
			b.failed = fmt.Errorf("%w: %w", ErrNoRoom, b.failed)
		}
	}
	return b.failed
}

// write checks a chunk and stores its records. Chunk 0 is the header.
func (b *Builder) write(number uint64, chunk []byte) error {
	if number != b.Next() {
		return fmt.Errorf("%w: chunk %d arrived where chunk %d was expected", ErrChunk, number, b.Next())
	}
	if err := b.reader.Read(chunk, b.record); err != nil || number > 0 {
		return err
	}
	return b.head(b.Header())
}

// head compares the header with the announced snapshot, checks its format and the disk space, and creates the
// directories.
func (b *Builder) head(h Header) error {
	if have := (Expected{h.ID, h.Cluster, h.Position}); have != b.want {
		return fmt.Errorf("%w: it is %+v, but %+v was announced", ErrWrongSnapshot, have, b.want)
	}
	if check := b.options.CheckVersion; check != nil {
		if err := check(h.MachineVersion); err != nil {
			return err
		}
	}
	reclaimable := uint64(0) // space of earlier transfers, which is freed as this one proceeds
	if b.options.Partial != nil {
		reclaimable = b.options.Partial.Bytes()
	}
	usage, err := directory.Usage(b.fs, b.dir)
	room := usage.AvailBytes + reclaimable
	fits := room >= b.options.Reserve && room-b.options.Reserve >= h.Bytes
	if err == nil && !fits && !b.options.TryAnySize {
		return fmt.Errorf("%w: it takes about %d bytes and %d have to stay free, but only %d are; %s",
			ErrNoRoom, h.Bytes, b.options.Reserve, room, adviceMakeRoom)
	}
	// Finished tables survive a power cut, so the names of their directories must be durable too.
	for _, dir := range []string{b.dir, b.fs.PathJoin(b.dir, incoming)} {
		if err := directory.MakeDir(b.fs, dir); err != nil {
			return fmt.Errorf("make room for a snapshot: %w", err)
		}
	}
	b.options.TableBytes = cmp.Or(b.options.TableBytes, TableBytes(b.fs, b.dir))
	return nil
}

// record adds a received record. Keys must ascend, as tables require, and must not be private to a member.
func (b *Builder) record(key, value []byte) error {
	if store.IsLocal(key) || b.last != nil && store.Compare(b.last, key) >= 0 {
		return fmt.Errorf("%w: the key %x is out of order after %x", ErrChunk, key, b.last)
	}
	b.last = append(b.last[:0], key...)
	if b.options.Rewrite != nil {
		return b.options.Rewrite(key, value, b.add)
	}
	return b.add(key, value)
}

// checkBytes is how many bytes of records are written between two checks of the disk space.
const checkBytes = 1 << 20

// adviceMakeRoom has no path, because users without the role root see it too.
const adviceMakeRoom = "make room on that disk, or move the data directory to a larger disk"

// checkSpace returns ErrNoRoom if less than half of the reserve is free. The size in the header is an
// estimate, and the disk has other users.
func (b *Builder) checkSpace() error {
	if usage, err := directory.Usage(b.fs, b.dir); err == nil && usage.AvailBytes < b.options.Reserve/2 {
		return fmt.Errorf("%w: it takes about %d bytes, and only %d bytes are still free; %s",
			ErrNoRoom, b.Header().Bytes, usage.AvailBytes, adviceMakeRoom)
	}
	return nil
}

// add appends a record to the current table, and ends the table at TableBytes. It checks the free space after
// each checkBytes.
func (b *Builder) add(key, value []byte) (err error) {
	if b.unchecked += len(key) + len(value); b.unchecked >= checkBytes {
		b.unchecked = 0
		if err := b.checkSpace(); err != nil {
			return err
		}
	}
	if b.table == nil {
		path := b.fs.PathJoin(b.dir, incoming, tableName(b.round, uint64(len(b.tables))))
		if b.table, err = store.CreateTable(b.fs, path); err != nil {
			return err
		}
		b.tables = append(b.tables, path)
	}
	if err := b.table.Add(key, value); err != nil {
		return err
	}
	if b.table.Size() < b.options.TableBytes {
		return nil
	}
	return b.closeTable()
}

// closeTable completes the current table, if there is one, and drops the tables of earlier transfers that it replaces.
func (b *Builder) closeTable() error {
	if b.table == nil {
		return nil
	}
	b.closed += b.table.Size()
	err := b.table.Close()
	b.table = nil
	if err != nil || b.options.Partial == nil {
		return err
	}
	// The table is kept if the transfer breaks. It replaces the data of earlier transfers up to its last key.
	if err := directory.SyncDir(b.fs, b.fs.PathJoin(b.dir, incoming)); err != nil {
		return err
	}
	b.options.Partial.dropThrough(b.last)
	return nil
}

// Finish creates the store from the tables. When it returns without an error, the store is complete
// and durable. The caller must sync the parent directory.
func (b *Builder) Finish() error {
	if b.failed == nil {
		b.failed = b.finish()
	}
	return b.failed
}

// finish checks that the last chunk has arrived, assembles the store from the tables, and removes what is left.
func (b *Builder) finish() error {
	if !b.reader.Ended() {
		return fmt.Errorf("%w: it ends before chunk %d", ErrChunk, b.Next())
	}
	if err := b.closeTable(); err != nil {
		return err
	}
	if b.options.Partial != nil {
		b.options.Partial.close()
	}
	if err := store.Assemble(b.fs, b.dir, b.id, b.tables); err != nil {
		return err
	}
	if err := b.fs.RemoveAll(b.fs.PathJoin(b.dir, incoming)); err != nil {
		return fmt.Errorf("remove the temporary files of a snapshot: %w", err)
	}
	return directory.SyncDir(b.fs, b.dir)
}

// Abandon closes the files of an unfinished store. It reports whether the next transfer can use the data in the
// directory; otherwise the caller removes the directory. After an error of the Builder, the data is never used.
func (b *Builder) Abandon() (useful bool) {
	err := b.closeTable()
	if b.options.Partial != nil {
		b.options.Partial.close()
		useful = b.failed == nil && err == nil && (len(b.tables) > 0 || b.options.Partial.Bytes() > 0)
	}
	b.failed = cmp.Or(b.failed, errors.New("the snapshot was abandoned"))
	return useful
}
