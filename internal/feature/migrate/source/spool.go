package source

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
)

// SpoolOptions say how a Spool uses memory and disk. Zero values mean the defaults.
type SpoolOptions struct {
	FS          vfs.FS // nil for a Spool without files
	Dir         string // for the files; it is made when one is needed
	MemoryBytes int64  // that are kept in memory before files are used; 0 means 64 MiB
	FileBytes   int64  // of one file; 0 means 64 MiB
	MinFree     uint64 // disk space that the files leave free
}

// Spool is a queue of batches between the watch and the store. It keeps some memory full of them, and
// the rest in files. When the disk has no more room, Put waits, and so does the source's watch.
//
// A file has records one after another:
//
//	length of the batch (4 BE) | crc32c of the batch (4 BE) | batch
//	batch: keys (8 BE) | etcdserverpb.WatchResponse with the events
//
// The files end with the process. A follower that starts again asks the source for what it lacks.
type Spool struct {
	o    SpoolOptions
	room chan struct{} // receives when there may be room again
	some chan struct{} // receives when there is a batch

	mu     sync.Mutex
	memory []Batch // the oldest ones
	bytes  int64   // of memory
	files  []*spoolFile
	made   int
	count  int64 // of revisions
	err    error
}

// spoolFile is one file, which is written once and read once.
type spoolFile struct {
	path     string
	file     vfs.File
	at, size int64
}

const (
	spoolMemory = 64 << 20
	spoolFiles  = 64 << 20
	spoolHead   = 8
)

// NewSpool returns an empty Spool. Close removes its files.
func NewSpool(o SpoolOptions) *Spool {
	o.MemoryBytes, o.FileBytes = cmp.Or(o.MemoryBytes, spoolMemory), cmp.Or(o.FileBytes, spoolFiles)
	return &Spool{o: o, room: make(chan struct{}, 1), some: make(chan struct{}, 1)}
}

// eventBytes is about what an event takes beside its key and value.
const eventBytes = 200

// Size estimates the bytes that a revision takes in memory.
func (r *Revision) Size() (n int64) {
	for _, e := range r.Events {
		n += int64(len(e.Kv.Key)+len(e.Kv.Value)) + eventBytes
	}
	return n
}

// Size estimates the bytes that a batch takes in memory.
func (b *Batch) Size() (n int64) {
	for i := range b.Revisions {
		n += b.Revisions[i].Size()
	}
	return n
}

// Events returns the changes of all revisions of a batch.
func (b *Batch) Events() (events []*mvccpb.Event) {
	for _, r := range b.Revisions {
		events = append(events, r.Events...)
	}
	return events
}

// recordBytes is the size above which a batch is kept in parts.
const recordBytes = 8 << 20

// Put adds a batch, in parts of about recordBytes. Only the last part has its count of keys. It waits while the disk
// has no room.
func (s *Spool) Put(ctx context.Context, b Batch) error {
	from, size := 0, int64(0)
	for i := range b.Revisions {
		size += b.Revisions[i].Size()
		if last := i == len(b.Revisions)-1; last || size > recordBytes {
			part := Batch{b.Revisions[from : i+1], -1}
			if last {
				part.Keys = b.Keys
			}
			if err := s.putPart(ctx, part, size); err != nil {
				return err
			}
			from, size = i+1, 0
		}
	}
	return nil
}

// putPart queues a batch, and waits while there is no room for it.
func (s *Spool) putPart(ctx context.Context, b Batch, size int64) error {
	for {
		done, err := s.put(b, size)
		if done || err != nil {
			wakeup.Signal(s.some)
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.room:
		}
	}
}

// put queues a batch in memory, or else in the last file. Once there are files, batches go there to keep
// their order. done is false if the caller has to wait for room.
func (s *Spool) put(b Batch, size int64) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return false, s.err
	}
	if len(s.files) == 0 && (len(s.memory) == 0 || s.bytes+size <= s.o.MemoryBytes) {
		s.memory, s.bytes = append(s.memory, b), s.bytes+size
		s.count += int64(len(b.Revisions))
		return true, nil
	}
	if len(s.files) == 0 || s.files[len(s.files)-1].size >= s.o.FileBytes {
		if !s.hasRoom(s.o.FileBytes + size) {
			return false, nil
		}
		if err := s.create(); err != nil {
			return false, fmt.Errorf("keep the changes of the source: %w", err)
		}
	}
	if s.err = s.files[len(s.files)-1].write(b); s.err != nil {
		return false, s.err
	}
	s.count += int64(len(b.Revisions))
	return true, nil
}

// hasRoom reports whether the disk may have room for a file of some size.
func (s *Spool) hasRoom(bytes int64) bool {
	if s.o.FS == nil {
		return false
	}
	usage, err := directory.Usage(s.o.FS, s.o.Dir)
	if err != nil { // the directory is not made yet
		usage, err = directory.Usage(s.o.FS, s.o.FS.PathDir(s.o.Dir))
	}
	return err != nil || usage.AvailBytes >= s.o.MinFree+uint64(bytes)
}

func (s *Spool) create() error {
	if err := s.o.FS.MkdirAll(s.o.Dir, 0o700); err != nil {
		return err
	}
	s.made++
	path := s.o.FS.PathJoin(s.o.Dir, fmt.Sprintf("changes-%d", s.made))
	f, err := s.o.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	s.files = append(s.files, &spoolFile{path: path, file: f})
	return nil
}

// write appends a batch as one record.
func (f *spoolFile) write(b Batch) error {
	r := &pb.WatchResponse{Events: b.Events()}
	record := binary.BigEndian.AppendUint64(make([]byte, spoolHead), uint64(b.Keys))
	record, err := proto.MarshalOptions{}.MarshalAppend(record, r)
	if err != nil {
		return fmt.Errorf("keep the changes of the source: %w", err)
	}
	binary.BigEndian.PutUint32(record, uint32(len(record)-spoolHead))
	binary.BigEndian.PutUint32(record[4:], codec.Checksum(record[spoolHead:]))
	if _, err := f.file.WriteAt(record, f.size); err != nil {
		return fmt.Errorf("keep the changes of the source in %s: %w", f.path, err)
	}
	f.size += int64(len(record))
	return nil
}

// read returns the batch in the next unread record.
func (f *spoolFile) read() (Batch, error) {
	damaged := func(err error) (Batch, error) {
		return Batch{}, fmt.Errorf("read the changes of the source in %s at byte %d: %w", f.path, f.at, err)
	}
	var head [spoolHead]byte
	if _, err := f.file.ReadAt(head[:], f.at); err != nil && err != io.EOF {
		return damaged(err)
	}
	n := int64(binary.BigEndian.Uint32(head[:]))
	if n < 8 || n > f.size-f.at-spoolHead {
		return damaged(errors.New("the length of a record is wrong"))
	}
	record := make([]byte, n)
	if _, err := f.file.ReadAt(record, f.at+spoolHead); err != nil && err != io.EOF {
		return damaged(err)
	}
	if codec.Checksum(record) != binary.BigEndian.Uint32(head[4:]) {
		return damaged(errors.New("the checksum of a record is wrong"))
	}
	var r pb.WatchResponse
	if err := proto.Unmarshal(record[8:], &r); err != nil || len(r.Events) == 0 {
		return damaged(errors.Join(errors.New("a record cannot be read"), err))
	}
	whole := assembler{next: ident.Revision(r.Events[0].Kv.ModRevision)}
	revisions, err := whole.add(&r)
	if err != nil {
		return damaged(err)
	}
	f.at += spoolHead + n
	return Batch{revisions, int64(binary.BigEndian.Uint64(record))}, nil
}

// Take waits for the oldest batch and removes it. It joins it with the next ones that are there, up to about maxBytes. A batch
// with a count of keys (Keys >= 0) ends the result, because the count holds only at its last revision.
func (s *Spool) Take(ctx context.Context, maxBytes int64) (joined Batch, _ error) {
	for size := int64(0); ; {
		b, ok, err := s.TryTake()
		if ok {
			joined, size = Batch{append(joined.Revisions, b.Revisions...), b.Keys}, size+b.Size()
		}
		waiting, _ := s.Held()
		if err != nil || ok && (waiting == 0 || size >= maxBytes || b.Keys >= 0) {
			return joined, err
		}
		if !ok {
			select {
			case <-ctx.Done():
				return Batch{}, ctx.Err()
			case <-s.some:
			}
		}
	}
}

// TryTake removes the oldest batch, and reports whether there was one.
func (s *Spool) TryTake() (b Batch, ok bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.memory) > 0 {
		b = s.memory[0]
		s.memory[0] = Batch{}
		s.memory, s.bytes = s.memory[1:], s.bytes-b.Size()
		wakeup.Signal(s.room)
		s.count -= int64(len(b.Revisions))
		return b, true, nil
	}
	if len(s.files) == 0 {
		return b, false, s.err
	}
	f := s.files[0]
	if b, err = f.read(); err != nil {
		s.err = err
		return b, false, err
	}
	s.count -= int64(len(b.Revisions))
	if f.at == f.size {
		s.files = s.files[1:]
		err = s.remove(f)
		wakeup.Signal(s.room)
	}
	return b, err == nil, err
}

func (s *Spool) remove(f *spoolFile) error {
	if err := errors.Join(f.file.Close(), s.o.FS.Remove(f.path)); err != nil {
		return fmt.Errorf("remove %s: %w", f.path, err)
	}
	return nil
}

// Fail makes Put, and Take when it has returned all batches, return err.
func (s *Spool) Fail(err error) {
	s.mu.Lock()
	s.err = cmp.Or(s.err, err)
	s.mu.Unlock()
	wakeup.Signal(s.some)
	wakeup.Signal(s.room)
}

// Held returns how many revisions wait, and how many bytes of them are in files.
func (s *Spool) Held() (revisions, fileBytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		fileBytes += f.size - f.at
	}
	return s.count, fileBytes
}

// Close removes the files. Nothing else may be called afterwards.
func (s *Spool) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	for _, f := range s.files {
		err = errors.Join(err, s.remove(f))
	}
	s.files, s.memory = nil, nil
	return err
}

// Changed returns a channel that receives when TryTake may have a result.
func (s *Spool) Changed() <-chan struct{} { return s.some }
